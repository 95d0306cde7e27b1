# Lets the chat connect through a sidecar. For TLS, add the component sidecar-tls instead of ../tls.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../../kustomize/components/sidecar
patches:
  - patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: chat
      spec:
        template:
          spec:
            containers:
              - name: chat
                env:
                  - name: REDIS_HOST
                    value: localhost
                  # Turns off the chat's own timeout for a dead host.
                  - name: BROKER
                    value: sidecar
