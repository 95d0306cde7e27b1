apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: container.yaml
    target:
      kind: Deployment|StatefulSet|DaemonSet|Job|ReplicaSet|ReplicationController
      labelSelector: carillon-sidecar=enabled
