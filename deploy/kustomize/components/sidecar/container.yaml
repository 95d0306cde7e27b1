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
          image: carillon:0.2.0
          imagePullPolicy: IfNotPresent
          # A native sidecar: it starts before the application, and gets SIGTERM after the application has ended.
          restartPolicy: Always
          args:
            - sidecar
          # Variables instead of flags, because a patch can change one of them.
          env:
            - name: CARILLON_TO
              value: carillon:6379
            # For probes and metrics. The port is read-only.
            - name: CARILLON_ADMIN_ADDR
              value: 0.0.0.0:9379
            - name: CARILLON_ADMIN_ALLOW_ANONYMOUS
              value: "true"
            - name: CARILLON_LOG_FORMAT
              value: json
          ports:
            - name: carillon-admin
              containerPort: 9379
          # /livez needs no broker. There is no readiness probe: an outage of the brokers must not take the application
          # out of its Service.
          startupProbe:
            httpGet:
              path: /livez
              port: carillon-admin
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: carillon-admin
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
          # Enough for Pod Security "restricted", and independent of the pod's user.
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
            seccompProfile:
              type: RuntimeDefault
