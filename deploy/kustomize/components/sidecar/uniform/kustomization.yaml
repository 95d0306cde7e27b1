# Lets one patch serve all workloads, until ../restore. A CronJob has its pod elsewhere. Kustomize has no schema for an
# Argo Rollout, and would replace its init containers and volumes. Both take a rare kind, so that no names collide.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      kind: CronJob
      labelSelector: carillon-sidecar=enabled
    patch: |-
      - { op: add, path: /metadata/labels/carillon-kind, value: CronJob }
      - { op: move, from: /spec/jobTemplate/spec/template, path: /spec/template }
      - { op: replace, path: /apiVersion, value: v1 }
      - { op: replace, path: /kind, value: ReplicationController }
  - target:
      kind: Rollout
      labelSelector: carillon-sidecar=enabled
    patch: |-
      - { op: add, path: /metadata/labels/carillon-kind, value: Rollout }
      - { op: replace, path: /apiVersion, value: apps/v1 }
      - { op: replace, path: /kind, value: ReplicaSet }
