# Nodes find each other here. It lists nodes that are not ready, because a node is ready only when it is in the cluster.
apiVersion: v1
kind: Service
metadata:
  name: carillon-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - name: peer
      port: 7379
      protocol: UDP
      targetPort: peer
    - name: admin
      port: 9379
      targetPort: admin
  selector:
    app.kubernetes.io/name: carillon
    app.kubernetes.io/instance: carillon
