apiVersion: apps/v1
kind: Deployment
metadata:
  name: chat
  labels:
    app.kubernetes.io/name: chat
    # Has an effect only with the component sidecar.
    carillon-sidecar: enabled
spec:
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: chat
  template:
    metadata:
      labels:
        app.kubernetes.io/name: chat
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
      # 5 s of preStop, 10 s of DRAIN_MS, and a reserve.
      terminationGracePeriodSeconds: 25
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: chat
          image: carillon-chat:0.4.0
          imagePullPolicy: IfNotPresent
          env:
            - name: INSTANCE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # The only change when Carillon replaces Redis. With this name, ioredis skips the node of a dead host.
            - name: REDIS_HOST
              value: carillon-ready
            - name: REDIS_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: carillon
                  key: app-password
            # After SIGTERM, the pages move to other pods over this time.
            - name: DRAIN_MS
              value: "10000"
          lifecycle:
            # Load balancers need a moment to remove the pod. Pages that reconnect earlier could reach it again.
            preStop:
              sleep:
                seconds: 5
          ports:
            - name: http
              containerPort: 3000
          readinessProbe:
            httpGet:
              path: /
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests:
              cpu: 50m
              memory: 96Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
---
# Run "kubectl port-forward service/chat 3000" and open http://localhost:3000. An Ingress needs sticky sessions: see Socket.IO's
# documentation.
apiVersion: v1
kind: Service
metadata:
  name: chat
  labels:
    app.kubernetes.io/name: chat
spec:
  sessionAffinity: ClientIP
  ports:
    - name: http
      port: 3000
      targetPort: http
  selector:
    app.kubernetes.io/name: chat
