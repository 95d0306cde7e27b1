# List it after the component sidecar, if the brokers have the component tls. The application itself uses no TLS.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../sidecar/uniform
  - patch
  - ../sidecar/restore
