# The pod has no security context and no DNS options, and has the variables of Services: the sidecar must work in any pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: unchanged
  labels: { carillon-sidecar: enabled }
spec:
  replicas: 1
  selector: { matchLabels: { app: unchanged } }
  template:
    metadata: { labels: { app: unchanged } }
    spec:
      containers:
        - name: unchanged
          image: carillon-chat
          args: [node, unchanged.mjs]
          env:
            - { name: PASSWORD, valueFrom: { secretKeyRef: { name: carillon, key: app-password } } }
            - { name: REDIS_URL, value: "redis://carillon-app:$(PASSWORD)@localhost:6379" }
          startupProbe: { tcpSocket: { port: 3001 }, periodSeconds: 1, failureThreshold: 120 }
          resources: { requests: { cpu: 100m } }
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            seccompProfile: { type: RuntimeDefault }
