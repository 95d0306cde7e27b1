# Spreads the nodes evenly over at least three hosts, so that no host has a majority. A pod waits if it would otherwise
# share one of two hosts.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      kind: StatefulSet
      name: carillon
    patch: |-
      - op: replace
        path: /spec/template/spec/topologySpreadConstraints/1/whenUnsatisfiable
        value: DoNotSchedule
      - op: add
        path: /spec/template/spec/topologySpreadConstraints/1/minDomains
        value: 3
