apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet|ReplicationController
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
                  # BROKERS must stay before the variable that uses it.
                  - name: BROKERS
                  - name: CARILLON_TO
                    value: rediss://$(BROKERS)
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
