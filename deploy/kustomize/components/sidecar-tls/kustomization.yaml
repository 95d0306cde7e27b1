# List it after the component sidecar, if the brokers have the component tls. The application itself uses no TLS.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      kind: Deployment|StatefulSet|DaemonSet|Job
      labelSelector: carillon-sidecar=enabled
    patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: any
      spec:
        template:
          spec:
            initContainers:
              - name: carillon-sidecar
                env:
                  - name: CARILLON_TO
                    value: rediss://carillon:6379
                  - name: CARILLON_CA_FILE
                    value: /etc/carillon/ca/ca.crt
                volumeMounts:
                  - name: carillon-ca
                    mountPath: /etc/carillon/ca
                    readOnly: true
            volumes:
              - name: carillon-ca
                secret:
                  secretName: carillon-tls
                  # Without the key.
                  items:
                    - key: ca.crt
                      path: ca.crt
