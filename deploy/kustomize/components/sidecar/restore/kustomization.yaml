# Undoes ../uniform.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      kind: ReplicationController
      labelSelector: carillon-kind=CronJob
    patch: |-
      - { op: remove, path: /metadata/labels/carillon-kind }
      - { op: move, from: /spec/template, path: /spec/jobTemplate/spec/template }
      - { op: replace, path: /apiVersion, value: batch/v1 }
      - { op: replace, path: /kind, value: CronJob }
  - target:
      kind: ReplicaSet
      labelSelector: carillon-kind=Rollout
    patch: |-
      - { op: remove, path: /metadata/labels/carillon-kind }
      - { op: replace, path: /apiVersion, value: argoproj.io/v1alpha1 }
      - { op: replace, path: /kind, value: Rollout }
