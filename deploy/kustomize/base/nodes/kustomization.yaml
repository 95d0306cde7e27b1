# Three nodes that form a cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - serviceaccount.yaml
  - service.yaml
  - peers.yaml
  - statefulset.yaml
  - poddisruptionbudget.yaml
  - networkpolicy.yaml
# These labels are repeated in each selector: kustomize does not add them to disruption budgets and network policies,
# where an empty selector means every pod.
labels:
  - pairs:
      app.kubernetes.io/name: carillon
      app.kubernetes.io/instance: carillon
