# Joins the Redis that the applications leave and Carillon, while they move. See docs/CONNECTING.md.
#
#   kubectl create secret generic carillon-bridge --from-env-file=/dev/stdin <<END
#   from=redis://:PASSWORD@redis:6379
#   to=redis://:PASSWORD@carillon:6379
#   END
#
# Two bridges run: one works, and the other takes over when it is gone.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: carillon-bridge
spec:
  replicas: 2
  selector:
    matchLabels:
      app: carillon-bridge
  template:
    metadata:
      labels:
        app: carillon-bridge
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A DNS server can die with the host of a broker. By default, a lookup then delays a reconnect by 10 s.
      dnsConfig:
        options:
          - name: timeout
            value: "1"
          - name: attempts
            value: "1"
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: bridge
          image: carillon:0.4.0
          args:
            - bridge
            - --json
            - --metrics-addr=0.0.0.0:9380
          env:
            - name: CARILLON_FROM
              valueFrom:
                secretKeyRef:
                  name: carillon-bridge
                  key: from
            - name: CARILLON_TO
              valueFrom:
                secretKeyRef:
                  name: carillon-bridge
                  key: to
          ports:
            - name: metrics
              containerPort: 9380
          readinessProbe:
            httpGet:
              path: /metrics
              port: metrics
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
