apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: carillon-sidecars
  labels:
    app.kubernetes.io/name: carillon
    app.kubernetes.io/instance: carillon
spec:
  # The pods are yours, so only the name of the port identifies a sidecar. For other namespaces, add a namespaceSelector.
  selector: {}
  podMetricsEndpoints:
    - port: carillon-admin
      interval: 15s
