# The brokers' Service, without credentials: the brokers check the application's own password. With TLS: rediss://carillon:6379.
to: carillon:6379

image:
  repository: carillon
  tag: ""  # if empty, this chart's appVersion
  digest: ""  # sha256:..., instead of a tag
  pullPolicy: IfNotPresent

tls:
  # A Secret whose key ca.crt has the authorities for rediss://. The pod must then include "carillon-sidecar.volumes".
  secret: ""

# The read-only port for probes and metrics. "[::]" stands for IPv4 and IPv6.
admin:
  listen: "[::]"
  port: 9379

logFormat: json

# Other settings, as variables of the container. For example, the Redis for all commands except pub/sub:
#   - name: CARILLON_KEYS_AT
#     valueFrom: {secretKeyRef: {name: redis, key: url}}
extraEnv: []

# Clients may use half of the limit, and a message of 32 MiB needs about 100 MiB. A CPU limit would delay messages.
resources:
  requests:
    cpu: 50m
    memory: 32Mi
  limits:
    memory: 256Mi

# Enough for Pod Security "restricted". The user is that of the pod or the image, because OpenShift assigns one.
# Add runAsUser if the pod has runAsUser: 0.
securityContext:
  runAsNonRoot: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop:
      - ALL
  seccompProfile:
    type: RuntimeDefault
