apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: carillon
spec:
  replicas: 3
  serviceName: carillon-peers
  # A cluster forms when all expected nodes are running, so no pod may wait until another is ready.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # Gives a node that lost its disk enough time to inherit the vote of the old member.
  minReadySeconds: 5
  revisionHistoryLimit: 5
  # A node keeps its identity when the cluster is scaled down and up again.
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: carillon
      app.kubernetes.io/instance: carillon
  template:
    metadata:
      labels:
        app.kubernetes.io/name: carillon
        app.kubernetes.io/instance: carillon
    spec:
      serviceAccountName: carillon
      automountServiceAccountToken: false
      # Otherwise Kubernetes sets variables for each Service, with the prefix CARILLON_ of the node's settings.
      enableServiceLinks: false
      # 3 s of preStop and 5 s of drain-ms, plus a reserve for a slow disk or a slow leader.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Spreads nodes over hosts and zones if possible; the components three-hosts and three-zones enforce it. Hosts
      # that accept no pods are ignored.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: carillon
              app.kubernetes.io/instance: carillon
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: carillon
              app.kubernetes.io/instance: carillon
      containers:
        - name: carillon
          image: carillon
          imagePullPolicy: IfNotPresent
          # The same command for the first start, for a restart and for a new node.
          args:
            - serve
            - --config=/etc/carillon/config/carillon.toml
          env:
            - name: CARILLON_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CARILLON_ADVERTISE_ADDR
              value: $(CARILLON_NAME).carillon-peers:7379
            # For "kubectl exec POD -- carillon status".
            - name: CARILLON_ADMIN_TOKEN_FILE
              value: /etc/carillon/secrets/admin-token
            - name: CARILLON_MACHINE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            # Not in carillon.toml: during an upgrade, older nodes would reject that file with these settings.
            - name: CARILLON_PREVIOUS_CLUSTER_SECRET_FILE
              value: /etc/carillon/secrets/previous-cluster-secret
            - name: CARILLON_APP_PASSWORD_FILE
              value: /etc/carillon/secrets/app-password
            - name: CARILLON_PREVIOUS_APP_PASSWORD_FILE
              value: /etc/carillon/secrets/previous-app-password
            # Prometheus then needs no token. The NetworkPolicy says who reaches the port.
            - name: CARILLON_METRICS_ALLOW_ANONYMOUS
              value: "true"
            - name: CARILLON_LINK_CERT_FILE
              value: /etc/carillon/link/tls.crt
            - name: CARILLON_LINK_KEY_FILE
              value: /etc/carillon/link/tls.key
          ports:
            - name: redis
              containerPort: 6379
            - name: peer
              containerPort: 7379
              protocol: UDP
            - name: admin
              containerPort: 9379
          # /livez answers as soon as the data folder is open: a slow disk has five minutes.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          # Checks only that the process answers. Other nodes and the disk have no influence: a restart would not help.
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means: in the view and not draining. Other nodes have closed their client port.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1
          lifecycle:
            preStop:
              # All hosts need a moment to learn that the pod has left the Service. The node serves clients meanwhile.
              # SIGTERM then drains it.
              sleep:
                seconds: 3
          resources:
            # An idle node needs 20 MiB, plus recent-bytes-max (32 MiB) of recent messages. While another node lags, it
            # needs up to twice unacked-bytes-max (32 MiB) for each other node. Clients may use half of the limit
            # (clients-bytes-max), and keys a quarter.
            # There is no CPU limit: a node that is throttled for longer than lease-ms is fenced.
            requests:
              cpu: 250m
              memory: 256Mi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: data
              mountPath: /var/lib/carillon
            - name: config
              mountPath: /etc/carillon/config
              readOnly: true
            - name: secrets
              mountPath: /etc/carillon/secrets
              readOnly: true
            - name: carillon-link
              mountPath: /etc/carillon/link
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: carillon
        - name: secrets
          secret:
            secretName: carillon
            # 0440: readable by fsGroup.
            defaultMode: 288
        - name: carillon-link
          secret:
            secretName: carillon-link
            defaultMode: 288
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 1Gi
