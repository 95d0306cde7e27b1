# Nodes do not use the API server, so they need no token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: carillon
automountServiceAccountToken: false
