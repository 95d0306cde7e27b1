# Client port: all pods of this namespace. Peer port: other nodes. Admin port: closed, unless an overlay admits somebody.
# The policy does not affect the kubelet's probes and "kubectl exec".
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: carillon
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: carillon
      app.kubernetes.io/instance: carillon
  policyTypes:
    - Ingress
    - Egress
  ingress:
    - from:
        - podSelector: {}
      ports:
        - port: redis
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: carillon
              app.kubernetes.io/instance: carillon
      ports:
        - port: peer
          protocol: UDP
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: carillon
              app.kubernetes.io/instance: carillon
      ports:
        - port: peer
          protocol: UDP
    # DNS. Some servers listen on port 5353 behind port 53 of their Service, and policies apply to the former.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
        - port: 5353
          protocol: UDP
        - port: 5353
          protocol: TCP
