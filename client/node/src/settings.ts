// Generated from the table in `broker/config/src/table.rs`.

/** The settings of a node in this process. They are those of the broker, in the spelling of JavaScript. */
export interface BrokerSettings {
  /** Addresses that clients connect to. Port 0 selects a free port. A node skips an IPv6 address in a list if the machine has no IPv6. Without it, there is no such port. */
  clientAddr?: string | readonly string[];
  /** Unix socket for clients, in addition to the addresses. */
  clientUnix?: string;
  /** Permissions of the Unix socket. The default follows the umask of the process. */
  clientUnixMode?: string;
  /** Address for clients with TLS, in addition to `clientAddr`. Port 0 selects a free port. */
  tlsAddr?: string;
  /** Accept no clients without TLS. Default: `false`. */
  tlsOnly?: boolean;
  /** PEM file with the server certificate and its intermediate certificates. A node reloads it when it changes. */
  tlsCertFile?: string | Uint8Array;
  /** PEM file with the private key of the certificate. */
  tlsKeyFile?: string | Uint8Array;
  /** PEM file with the certificate by which sidecars recognise the nodes if `to` has no `rediss://`. A node shows the first certificate of the file, and a sidecar accepts each, whatever its names and dates are. Without it, a sidecar encrypts its link, but accepts any node. */
  linkCertFile?: string | Uint8Array;
  /** PEM file with the private key of `linkCertFile`, for the nodes. */
  linkKeyFile?: string | Uint8Array;
  /** PEM file with the authorities that sign client certificates. */
  tlsCaFile?: string | Uint8Array;
  /** Whether clients need a certificate: `no`, `optional` (checked if present) or `required`. Default: `no`. */
  tlsClientAuth?: 'no' | 'optional' | 'required';
  /** File with the users, in Redis's format. Without it, the nodes of a cluster store the users together, in their data folders. */
  aclFile?: string;
  /** File with the password of the default user in its first line. It has no effect after ACL SETUSER has changed that user. */
  passwordFile?: string | Uint8Array;
  /** File with a second valid password in its first line, for the time of a password change. The file may be missing. */
  previousPasswordFile?: string | Uint8Array;
  /** File with the password of the user `carillon-app`, which can use channels and keys, but cannot operate the node. If the file is missing, there is no such user. */
  appPasswordFile?: string | Uint8Array;
  /** File with a second valid password of `carillon-app`, for the time of a password change. The file may be missing. */
  previousAppPasswordFile?: string | Uint8Array;
  /** Accept clients from other machines without a password. Default: `false`. */
  allowAnonymous?: boolean;
  /** Answer CLUSTER, so that clients that are configured for a Redis Cluster can connect. They see a cluster of one node that has all slots. Default: `false`. */
  clusterFacade?: boolean;
  /** Address for clients that ask Redis Sentinel for their server, usually with port 26379. It answers SENTINEL and carries no messages. It uses TLS if `tlsOnly` is set. Port 0 selects a free port. */
  sentinelAddr?: string;
  /** Name of the server in SENTINEL MASTERS. All other commands accept any name. Default: `mymaster`. */
  sentinelMaster?: string;
  /** Answer Sentinel clients without a password. They can only ask for the address. Default: `false`. */
  sentinelAllowAnonymous?: boolean;
  /** The node's address in replies to Sentinel and Cluster clients. It should be one name for all nodes, such as a Kubernetes Service. The default port is that of `clientAddr`. Without this setting, it is the address that the client has connected to. */
  announceClientAddr?: string;
  /** The same for clients with TLS. The default is the host of `announceClientAddr` with the port of `tlsAddr`. */
  announceTlsAddr?: string;
  /** Maximum number of clients. Choose twice the expected number: when all reconnect at once, their old connections can still count. Default: `10000`. */
  clientsMax?: number;
  /** Seconds after which a node disconnects an idle client without subscriptions; 0 disables it. Default: `0`. */
  clientIdleS?: number | string;
  /** Bytes that may wait for one client; above that the node disconnects it. 0 disables the limit. Default: `32MiB`. */
  outboxBytesMax?: number | string;
  /** Bytes that may wait for one client longer than `outboxSoftS`; above that the node disconnects it. 0 disables the limit. Default: `8MiB`. */
  outboxSoftBytes?: number | string;
  /** Seconds for which `outboxSoftBytes` may be exceeded. Default: `60`. */
  outboxSoftS?: number | string;
  /** Maximum length of a payload in bytes. A longer message reaches nobody, and its subscribers are disconnected. Default: `32MiB`. */
  payloadBytesMax?: number | string;
  /** Seconds of silence before the node probes a client's host; 0 disables it. The node varies the time between half and all of it, so that it does not probe all clients at once. Default: `4`. */
  tcpKeepaliveS?: number | string;
  /** Milliseconds after which the node disconnects a client whose host acknowledges nothing; 0 uses the kernel's default. A client that only reads slowly stays connected. Default: `900000`. */
  tcpUserTimeoutMs?: number | string;
  /** Maximum number of connections from one address; 0 disables the limit. Default: `0`. */
  clientsPerAddressMax?: number;
  /** New connections that the node accepts in a second. More wait in the kernel's queue. 0 disables the limit. Default: `4000`. */
  acceptsPerSMax?: number;
  /** Seconds within which a client must authenticate, if the node requires it; 0 disables the limit. Default: `5`. */
  authTimeoutS?: number | string;
  /** Bytes that a client may send before it authenticates; above that the node disconnects it. 0 disables the limit. Default: `16KiB`. */
  unauthenticatedInputBytesMax?: number | string;
  /** Bytes that may wait for a client that has not authenticated; above that the node disconnects it. 0 disables the limit. Default: `1KiB`. */
  unauthenticatedOutputBytesMax?: number | string;
  /** Memory budget for all clients together, in bytes: unread replies and messages, incomplete requests, queued transactions, subscriptions. Above it the node disconnects the client with the most unread or incomplete data. When incomplete requests fill an eighth of the budget, the node reads large ones one after the other. 0 means half of the memory of the machine or container. Default: `0`. */
  clientsBytesMax?: number | string;
  /** Memory for all strings, in bytes. A node that starts with this setting sets it for the whole cluster. Without it, the cluster keeps its last value. 0, as in a new cluster, means a sixth of a node's memory, between 32 MiB and 1 GiB. */
  stringsBytesMax?: number | string;
  /** Above `stringsBytesMax`, `refuse` answers a change with an error, `evict` removes the strings that did not change for the longest time, and `evict-expiring` only those with a deadline. The value applies to the whole cluster until another one is set, and a new cluster has `refuse`. */
  stringsWhenFull?: 'refuse' | 'evict' | 'evict-expiring';
  /** Memory for all streams, in bytes. Above it, streams with MAXLEN lose their oldest entries sooner, and XADD to another one gets an error. The value applies to the whole cluster. 0, as in a new cluster, means a twelfth of a node's memory, between 32 MiB and 1 GiB. */
  streamsBytesMax?: number | string;
  /** Bytes of commands that one client may queue after MULTI. Default: `33MiB`. */
  transactionBytesMax?: number | string;
  /** Maximum number of clients in MONITOR mode. Default: `10`. */
  monitorsMax?: number;
  /** Name of the node, unique in its cluster. The default is for a node that runs alone. In a cluster, `carillon serve` takes the name of its host, and keeps that name in its data folder. Default: `carillon`. */
  name?: string;
  /** Data folder. The node creates it if it is missing. Default: `carillon-data`. */
  dataDir?: string;
  /** Threads that serve clients. Default: `1`. */
  shards?: number;
  /** Shortest time between two writes to clients and other nodes, in milliseconds. Messages of that time are sent together, which costs less processor time but delays them. With 0, only a busy node gathers messages, for up to 2 ms. Default: `0`. */
  flushIntervalMs?: number | string;
  /** Bytes of recent messages from all nodes that clients can resume from. 0 keeps only what the nodes need themselves. Default: `32MiB`. */
  recentBytesMax?: number | string;
  /** Milliseconds for which clients can resume from recent messages, if these fit into `recentBytesMax`. Default: `900000`. */
  recentMs?: number | string;
  /** UDP address for other nodes. Without it the node runs alone. */
  peerAddr?: string;
  /** Host and port at which other nodes reach this one. The default is `peerAddr`. If that has the IP address 0.0.0.0 or `::`, the node uses its own address on the route to `peers`. */
  advertiseAddr?: string;
  /** Addresses of the nodes, with or without this one: `host:port`, or `_service._udp.domain` for SRV records, separated by commas. A DNS name can stand for several nodes. */
  peers?: string | readonly string[];
  /** Number of nodes that form a new cluster. The default is the number of other entries in `peers`, plus this node. You must set it if `peers` has a DNS name, unless the list also contains this node's `advertiseAddr`. */
  expect?: number;
  /** Name of the host that this node runs on. If voters share a host whose loss would leave no majority, `carillon status` and the metric `carillon_critical_host` report it. */
  machine?: string;
  /** File with the secret that all nodes share, at least 22 bytes (`openssl rand -hex 32`). A node reloads it when it changes, for new links. */
  clusterSecretFile?: string | Uint8Array;
  /** File with a second valid cluster secret, for the time of a change of the secret. The file may be missing or empty. */
  previousClusterSecretFile?: string | Uint8Array;
  /** Has no effect: a node always rejects nodes from before the previous release. Default: `false`. */
  refuseOldPeers?: boolean;
  /** PEM file with the authorities that sign the certificates of the nodes, instead of a cluster secret. */
  peerCaFile?: string | Uint8Array;
  /** PEM file with the certificate of this node, valid for client and server use. A node reloads it when it changes, for new links. */
  peerCertFile?: string | Uint8Array;
  /** PEM file with the private key of this node's certificate. */
  peerKeyFile?: string | Uint8Array;
  /** DNS name in the certificates of all nodes. Default: `carillon`. */
  peerCertName?: string;
  /** Milliseconds for which a node serves without contact to the majority. Default: `2500`. */
  leaseMs?: number | string;
  /** Milliseconds of silence after which the leader removes a node from the view. Default: `3500`. */
  evictionMs?: number | string;
  /** Minimum number of milliseconds for which a node waits for a silent leader before it starts an election. A node waits longer if --lease-ms leaves time for that, so that a slow disk causes no election. Default: `150`. */
  electionMs?: number | string;
  /** Grace period: milliseconds for which a PUBLISH waits for all nodes. After that, a majority is enough for its reply. Default: `50`. */
  graceMs?: number | string;
  /** Milliseconds of silence after which the link between two nodes counts as broken. Default: `600`. */
  linkIdleMs?: number | string;
  /** Bytes of messages that a node may leave unacknowledged before publishers wait for it. Set it to at least the bytes published during `evictionMs`, so that no publisher waits for a dead node. While a node lags, the others store up to twice as much for each of their peers. Default: `32MiB`. */
  unackedBytesMax?: number | string;
  /** Seconds of absence after which the cluster removes a node permanently. To keep absent nodes, give a long time, such as `8760h`. Default: `600`. */
  deadAfterS?: number | string;
  /** The data folder does not outlive the process, as in a container without a volume. When the node stops, its cluster forgets it. Restarting the nodes one by one keeps all keys. If a majority is lost at once, the remaining nodes form a new, empty cluster with the replacements. Default: `false`. */
  ephemeral?: boolean;
  /** Milliseconds over which a stopping node disconnects its clients, so that they do not all reconnect at once. Default: `2000`. */
  drainMs?: number | string;
  /** Address of the admin port for operators: console, metrics, health, status. Port 0 selects a free port. Without it, there is no such port. */
  adminAddr?: string;
  /** File with the token for operators (`Authorization: Bearer TOKEN`). `/livez` and `/readyz` need none. Without a token, only root and the node's own user are operators. A node reloads the file when it changes. */
  adminTokenFile?: string | Uint8Array;
  /** Accept operators of other accounts and machines without a token. Default: `false`. */
  adminAllowAnonymous?: boolean;
  /** Serve `/metrics` without the token, so that Prometheus has none of its rights. Metrics contain no messages, keys, channels or users. Default: `false`. */
  metricsAllowAnonymous?: boolean;
  /** Format of the log on standard error: `text`, or `json` with one object a line. Default: `text`. */
  logFormat?: 'text' | 'json';
  /** Log level, or a filter with levels of modules. Default: `info`. */
  logLevel?: string;
}
