# Clients without a sidecar must use TLS on port 6379. cert-manager issues the certificate, and nodes reload it when
# it is renewed.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - certificate.yaml
patches:
  - target:
      kind: StatefulSet
      name: carillon
    # Variables take precedence over the settings file, so this works with any file.
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: CARILLON_TLS_ADDR
          value: 0.0.0.0:6379
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: CARILLON_TLS_ONLY
          value: "true"
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: CARILLON_TLS_CERT_FILE
          value: /etc/carillon/tls/tls.crt
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: CARILLON_TLS_KEY_FILE
          value: /etc/carillon/tls/tls.key
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value:
          name: tls
          mountPath: /etc/carillon/tls
          readOnly: true
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: tls
          secret:
            secretName: carillon-tls
            # 0440
            defaultMode: 288
