# Number of nodes. Three survive the loss of one; five or more survive the loss of two at once. A single node needs expect: 1,
# and keeps its keys and users when you raise this number.
replicas: 3

# The number of nodes that form the cluster at the first install. Change it only if you scale below it.
expect: 3

# All objects are named after the release. In a parent chart, set one of these at the first install. A later change creates
# a new cluster with new volumes.
nameOverride: ""  # the name is RELEASE-nameOverride
fullnameOverride: ""  # the whole name

image:
  repository: carillon
  tag: ""  # if empty, the chart's appVersion
  digest: ""  # sha256:..., instead of a tag
  pullPolicy: IfNotPresent
  pullSecrets: []

secret:
  # The name of your own Secret, with the keys password, app-password, cluster-secret and admin-token. If empty, the
  # chart creates a Secret with random values, which outlasts upgrades and "helm uninstall". "helm template" and Argo CD
  # cannot read the existing values and create new ones each time: use your own Secret there.
  existing: ""
  # Values for the Secret that the chart creates; random if empty.
  password: ""  # of the default user, which has all rights: for operators
  previousPassword: ""  # also accepted, while you change the password
  appPassword: ""  # of the user carillon-app, which cannot operate the nodes: for applications
  previousAppPassword: ""  # also accepted, while you change that password
  clusterSecret: ""
  previousClusterSecret: ""  # also accepted, while you change the cluster's secret
  adminToken: ""
  # The name of your own Secret with tls.crt and tls.key, by which sidecars recognise the nodes. If empty, the chart creates
  # NAME-link. With existing or clusterSecret, "helm template" and Argo CD create none: the sidecars then encrypt their links,
  # but accept any node, and turning tls on or off closes their connections.
  link: ""

# More settings of carillon.toml: see docs/SETTINGS.md. The chart rejects those that it sets itself. An upgrade checks them first,
# and restarts the nodes one by one unless all changed ones are live.
settings: {}

# One sidecar on each host, behind the Service NAME-local. An application that uses this address loses nothing when a node fails.
local:
  enabled: true
  # An upgrade gives the sidecars the new image only if their settings or the repository change, or if the release needs that.
  # With true, it always does. Set it if your registry deletes old tags, because a new host must pull the sidecars' image.
  followImage: false
  # Settings of these sidecars: see docs/SETTINGS.md. For example, your Redis for all commands except pub/sub:
  #   - name: CARILLON_KEYS_AT
  #     valueFrom: {secretKeyRef: {name: redis, key: url}}
  extraEnv: []
  # For higher loads, see docs/PERFORMANCE.md. Clients get a quarter of the limit. A CPU limit would delay messages.
  resources:
    requests:
      cpu: 100m
      memory: 64Mi
    limits:
      memory: 512Mi
  # A PriorityClass with which no pod preempts a sidecar, and a sidecar preempts none. It needs rights beyond the namespace.
  createPriorityClass: true
  priorityClassName: ""  # a class of your own instead
  # Every host on which an application can run needs a sidecar.
  nodeSelector:
    kubernetes.io/os: linux
  tolerations:
    - operator: Exists
  # Fargate and virtual hosts run no DaemonSets.
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
          - matchExpressions:
              - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
              - {key: type, operator: NotIn, values: [virtual-kubelet]}
  podAnnotations: {}
  podLabels: {}
  # For files of settings, such as keys-ca-file.
  extraVolumes: []
  extraVolumeMounts: []

# With TLS, clients without a sidecar must use it on the same port.
tls:
  # A Secret with tls.crt and tls.key for the name of the Service, and with ca.crt for sidecars. If empty, there is no TLS.
  secret: ""
  # Lets cert-manager create that Secret, for the names of the Service.
  issuer:
    name: ""
    kind: Issuer

# For clients that are configured for Redis Sentinel (port 26379, any master name) or Redis Cluster. They are told to connect to
# the Service.
discovery:
  enabled: false

# Monitors of nodes and sidecars, and alerts, for the Prometheus operator, and a dashboard for Grafana's sidecar.
monitoring:
  enabled: false
  namespace: monitoring  # the namespace of Prometheus, which is admitted to the admin port
  labels: {}  # for the monitors and the alerts: the labels by which your Prometheus selects them, often "release"
  sidecarNamespaces: []  # the namespaces of your applications; by default that of this release
  # The address of this repository, such as https://git.example/carillon/blob/main. Alerts then link to their section of
  # docs/RUNBOOKS.md (runbook_url).
  runbooks: ""

# The address on which nodes listen. Use "[::]" if pods have only IPv6 addresses.
listen: 0.0.0.0

# A stopping node disconnects its clients over this time. Together with preStopSeconds it must be shorter than
# terminationGracePeriodSeconds.
drainMs: 5000
preStopSeconds: 3
terminationGracePeriodSeconds: 30
minReadySeconds: 5

# "helm upgrade" refuses to replace pods while no node can be spared, and to shrink below three nodes. It then names
# a revision. Set it here to upgrade anyway. Later upgrades are checked again.
insistOnRevision: 0

resources:
  requests:
    cpu: 250m
    memory: 256Mi
  limits:
    memory: 1Gi

storage:
  # Keeps the nodes' data in memory, so that pods need no volumes. The data lasts as long as a majority of the nodes runs.
  inMemory: false
  size: 1Gi
  className: ""  # if empty, the default class

# ScheduleAnyway spreads the nodes if possible. With DoNotSchedule, pods stay pending if it is impossible. The component
# three-zones of kustomize is DoNotSchedule for both, and zonesMin 3.
spread:
  zones: ScheduleAnyway
  # If empty: DoNotSchedule with hostsMin 3, unless Helm finds fewer than three hosts. That needs the right to list them.
  hosts: ""
  zonesMin: 0  # with DoNotSchedule: the number of zones that are required
  hostsMin: 0  # the same for hosts. With 3, no host gets a majority of the nodes

priorityClassName: ""
affinity: {}
nodeSelector: {}
tolerations: []
podAnnotations: {}
podLabels: {}
# Fits the image and the volume. If the platform chooses the user, remove the fields that it rejects: runAsUser: null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
service:
  annotations: {}
# For files of settings that the chart does not mount, such as acl-file and tls-ca-file.
extraVolumes: []
extraVolumeMounts: []

networkPolicy:
  enabled: true
  # The clients to admit, as peers of a NetworkPolicy. By default all pods of the namespace. Your list replaces this one.
  # The list also holds for the sidecars of the hosts. They and the pod of "helm test" are always admitted to the nodes.
  clients:
    - podSelector: {}
  # Admitted to the admin port, for instance Prometheus. They can read the metrics; the rest needs the admin token.
  operators: []
  # Other traffic to the nodes, as rules of a NetworkPolicy, for instance that of a service mesh.
  ingress: []
  # Other destinations of the nodes, as rules of a NetworkPolicy. They always reach each other and DNS.
  egress: []
