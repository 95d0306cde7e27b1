apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      # Kustomize puts it before the application's own init containers, so they can use it.
      initContainers:
        - name: carillon-sidecar
          image: carillon:0.4.0
          imagePullPolicy: IfNotPresent
          # A native sidecar: it starts before the application, and gets SIGTERM after the application has ended.
          restartPolicy: Always
          args:
            - sidecar
          # Variables instead of flags, because a patch can change one of them.
          env:
            # Without a scheme, which the component sidecar-tls adds.
            - name: BROKERS
              value: carillon:6379
            - name: CARILLON_TO
              value: $(BROKERS)
            # For probes and metrics. The port is read-only. The address stands for IPv4 and IPv6.
            - name: CARILLON_ADMIN_ADDR
              value: "[::]:9379"
            - name: CARILLON_METRICS_ALLOW_ANONYMOUS
              value: "true"
            - name: CARILLON_LOG_FORMAT
              value: json
          ports:
            - name: carillon-admin
              containerPort: 9379
          # The probes use exec, because Istio sends HTTP probes through a proxy that can start after this container.
          # The first passes at the first contact with a broker, or after 30 s of silence, but never after a refusal.
          # The image 0.3.0 reports only "problem".
          # There is no readiness probe: an outage of the brokers must not take the application out of its Service.
          startupProbe:
            exec:
              command: [sh, -c, "carillon status --json | grep -qE '\"(start_)?problem\":null'"]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            exec:
              command: [sh, -c, "carillon status --json | grep -q '\"role\"'"]
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            # Clients may use half of the limit, and a message of 32 MiB needs about 100 MiB. A CPU limit would delay messages.
            requests:
              cpu: 50m
              memory: 32Mi
            limits:
              memory: 256Mi
          # Enough for Pod Security "restricted". The user is that of the pod or the image, because OpenShift assigns one.
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
            seccompProfile:
              type: RuntimeDefault
