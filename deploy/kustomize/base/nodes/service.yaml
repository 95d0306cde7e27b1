# The address for applications: their redis-host is "carillon".
apiVersion: v1
kind: Service
metadata:
  name: carillon
spec:
  ports:
    - name: redis
      port: 6379
      targetPort: redis
      appProtocol: redis
  selector:
    app.kubernetes.io/name: carillon
    app.kubernetes.io/instance: carillon
---
# The same nodes as one DNS name with the addresses of all ready pods. After a host has died, its pod stays behind the address of
# the Service above for up to a minute; clients that try several addresses, such as Node.js, go on here at once.
apiVersion: v1
kind: Service
metadata:
  name: carillon-ready
spec:
  clusterIP: None
  ports:
    - name: redis
      port: 6379
      targetPort: redis
      appProtocol: redis
  selector:
    app.kubernetes.io/name: carillon
    app.kubernetes.io/instance: carillon
