# Accompanies each rollout of the sidecars. When a host's new one is ready, it deletes the old one with a grace period of a year,
# because a reconnect can harm its clients. It also labels that pod as updated, so that the rollout ends meanwhile.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: carillon-retire
  labels:
    app.kubernetes.io/name: carillon-retire
    app.kubernetes.io/instance: carillon
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: carillon-retire
      app.kubernetes.io/instance: carillon
  template:
    metadata:
      labels:
        app.kubernetes.io/name: carillon-retire
        app.kubernetes.io/instance: carillon
    spec:
      terminationGracePeriodSeconds: 1
      serviceAccountName: carillon-retire
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: retire
          image: carillon
          imagePullPolicy: IfNotPresent
          args: [retire-sidecars, carillon-local]
          resources:
            requests:
              cpu: 10m
            limits:
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
---
# Only that pod has this account, and it opens no port. Nodes and sidecars have no rights in Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: carillon-retire
  labels:
    app.kubernetes.io/name: carillon-retire
    app.kubernetes.io/instance: carillon
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: carillon-retire
  labels:
    app.kubernetes.io/name: carillon-retire
    app.kubernetes.io/instance: carillon
rules:
  - apiGroups: [apps]
    resources: [daemonsets]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: carillon-retire
  labels:
    app.kubernetes.io/name: carillon-retire
    app.kubernetes.io/instance: carillon
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: carillon-retire
subjects:
  - kind: ServiceAccount
    name: carillon-retire
---
# Lets it reach the API server in a namespace that denies egress. Each cluster has another address and port for that.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: carillon-retire
  labels:
    app.kubernetes.io/name: carillon-retire
    app.kubernetes.io/instance: carillon
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: carillon-retire
      app.kubernetes.io/instance: carillon
  policyTypes:
    - Egress
  egress:
    - {}
