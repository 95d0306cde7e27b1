apiVersion: v1
kind: Service
metadata:
  name: carillon-local
  labels:
    app.kubernetes.io/name: carillon-local
    app.kubernetes.io/instance: carillon
spec:
  # On a host without a sidecar, a connection waits. With trafficDistribution it would go to another host, stay there,
  # and lose events when that host ends.
  internalTrafficPolicy: Local
  ports:
    - name: redis
      port: 6379
      targetPort: redis
      appProtocol: redis
  selector:
    app.kubernetes.io/name: carillon-local
    app.kubernetes.io/instance: carillon
