# The part of the hosts' sidecars that needs rights beyond the namespace. All installations of a cluster share this class.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - priorityclass.yaml
patches:
  - target:
      kind: DaemonSet
      name: carillon-local
    patch: |-
      - op: add
        path: /spec/template/spec/priorityClassName
        value: carillon-local
