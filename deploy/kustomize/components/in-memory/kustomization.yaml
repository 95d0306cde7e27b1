# Keeps the nodes' data in memory, so that pods need no volumes and replies wait for no disk. The data lasts as long as a
# majority of the nodes runs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      kind: StatefulSet
      name: carillon
    patch: |-
      - op: remove
        path: /spec/volumeClaimTemplates
      - op: remove
        path: /spec/persistentVolumeClaimRetentionPolicy
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: data
          emptyDir:
            medium: Memory
            # Counts towards the pod's memory. The default limits for keys are lower here.
            sizeLimit: 512Mi
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: CARILLON_EPHEMERAL
          value: "true"
