# Create the issuer yourself: see "Issuer" in cert-manager's documentation.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: carillon
  labels:
    app.kubernetes.io/name: carillon
    app.kubernetes.io/instance: carillon
spec:
  secretName: carillon-tls
  # All names that clients use, with your namespace.
  dnsNames:
    - carillon
    - carillon.default
    - carillon.default.svc
    - carillon.default.svc.cluster.local
    - carillon-ready
    - carillon-ready.default
    - carillon-ready.default.svc
    - carillon-ready.default.svc.cluster.local
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  issuerRef:
    kind: Issuer
    name: carillon
