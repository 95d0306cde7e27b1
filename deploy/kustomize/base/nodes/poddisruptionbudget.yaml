# One voluntary disruption at a time. Pods that are not ready serve no clients and can always be evicted.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: carillon
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: carillon
      app.kubernetes.io/instance: carillon
