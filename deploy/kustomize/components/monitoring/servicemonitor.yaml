apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: carillon
  labels:
    app.kubernetes.io/name: carillon
    app.kubernetes.io/instance: carillon
spec:
  # The headless Service also lists nodes that are not ready, which matter most.
  selector:
    matchLabels:
      app.kubernetes.io/name: carillon
      app.kubernetes.io/instance: carillon
  jobLabel: app.kubernetes.io/name
  # Distinguishes two installations in one namespace.
  targetLabels:
    - app.kubernetes.io/instance
  endpoints:
    - port: admin
      interval: 15s
