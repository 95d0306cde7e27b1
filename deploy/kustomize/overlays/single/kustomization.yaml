# One node without a cluster: for development, or if a restart may disconnect all clients.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
configMapGenerator:
  - name: carillon
    behavior: replace
    files:
      - carillon.toml
patches:
  - target:
      kind: StatefulSet
      name: carillon
    patch: |-
      - op: replace
        path: /spec/replicas
        value: 1
      - op: test
        path: /spec/template/spec/containers/0/env/4/name
        value: CARILLON_PREVIOUS_CLUSTER_SECRET_FILE
      - op: remove
        path: /spec/template/spec/containers/0/env/4
      - op: test
        path: /spec/template/spec/containers/0/env/1/name
        value: CARILLON_ADVERTISE_ADDR
      - op: remove
        path: /spec/template/spec/containers/0/env/1
