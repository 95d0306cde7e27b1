# One sidecar on each host, behind the Service carillon-local. List it before the components tls and monitoring,
# which change its objects.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - daemonset.yaml
  - service.yaml
  - networkpolicy.yaml
