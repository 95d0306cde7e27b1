# One sidecar on each host, behind the Service carillon-local.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - daemonset.yaml
  - service.yaml
  - networkpolicy.yaml
  - retire.yaml
