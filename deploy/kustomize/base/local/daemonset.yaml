apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: carillon-local
  labels:
    app.kubernetes.io/name: carillon-local
    app.kubernetes.io/instance: carillon
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: carillon-local
      app.kubernetes.io/instance: carillon
  # The time in which the pod of retire.yaml can act, before Kubernetes deletes an old sidecar.
  minReadySeconds: 10
  # A new sidecar starts beside the old one, and takes the new connections when it is ready.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 100%
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: carillon-local
        app.kubernetes.io/instance: carillon
    spec:
      serviceAccountName: carillon
      automountServiceAccountToken: false
      enableServiceLinks: false
      # For preStop: nothing in a container can kill its first process.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: 30
      nodeSelector:
        kubernetes.io/os: linux
      # Fargate and virtual hosts run no DaemonSets.
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
                  - {key: type, operator: NotIn, values: [virtual-kubelet]}
      # Applications can run on any host, whatever its taints.
      tolerations:
        - operator: Exists
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: carillon-sidecar
          image: carillon
          imagePullPolicy: IfNotPresent
          args:
            - sidecar
          env:
            - name: CARILLON_TO
              value: carillon:6379
            - name: CARILLON_FOR_HOST
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            # The addresses stand for IPv4 and IPv6. The nodes check each client's password, and the admin port its callers.
            - name: CARILLON_CLIENT_ADDR
              value: "0.0.0.0:6379,[::]:6379"
            - name: CARILLON_ALLOW_ANONYMOUS
              value: "true"
            - name: CARILLON_ADMIN_ADDR
              value: "[::]:9379"
            - name: CARILLON_METRICS_ALLOW_ANONYMOUS
              value: "true"
            - name: CARILLON_LOG_FORMAT
              value: json
            # The sidecar talks only to nodes that have the key of this certificate.
            - name: CARILLON_LINK_CERT
              valueFrom:
                secretKeyRef:
                  name: carillon-link
                  key: tls.crt
          ports:
            - name: redis
              containerPort: 6379
            - name: carillon-admin
              containerPort: 9379
          # As in the component sidecar. There is no readiness probe: during an outage of the nodes, commands wait here.
          startupProbe:
            exec:
              command: [sh, -c, "carillon status --json | grep -qE '\"(start_)?problem\":null'"]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
            terminationGracePeriodSeconds: 1
          # Patient, because a restart closes the connections of the whole host. Without a grace period of its own,
          # a hung sidecar would get that of the pod.
          livenessProbe:
            httpGet:
              path: /livez
              port: carillon-admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 4
            terminationGracePeriodSeconds: 1
          lifecycle:
            # Waits until the clients have left, and kills a sidecar that hangs: a terminating pod gets no probes. However long
            # the grace period is, Kubernetes sends SIGTERM at its end, and leaves two seconds to hand over the rest.
            preStop:
              exec:
                command: [sh, -c, "carillon drain || carillon status --json | grep -q '\"role\"' || kill -9 -1"]
          resources:
            # For higher loads, see docs/PERFORMANCE.md. Clients get a quarter of the limit. A CPU limit would delay messages.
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
