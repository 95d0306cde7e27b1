# Admits the same clients as the nodes do. Egress stays open, because the Redis of keys-at can be anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: carillon-local
  labels:
    app.kubernetes.io/name: carillon-local
    app.kubernetes.io/instance: carillon
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: carillon-local
      app.kubernetes.io/instance: carillon
  policyTypes:
    - Ingress
  ingress:
    - from:
        - podSelector: {}
      ports:
        - port: redis
