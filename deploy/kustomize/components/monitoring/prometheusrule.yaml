# For the Prometheus operator. Without the operator, use the content of spec as a rule file of Prometheus.
# deploy/check.sh tests the rules with tests.yaml.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: carillon
  labels:
    app.kubernetes.io/name: carillon
    app.kubernetes.io/instance: carillon
spec:
  groups:
    - name: carillon
      rules:
        - alert: CarillonNodeDown
          expr: >-
            up{job="carillon"} == 0
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.pod }} does not answer"
            runbook: docs/RUNBOOKS.md#a-node-does-not-answer
        - alert: CarillonGone
          expr: >-
            group by (namespace, app_kubernetes_io_instance) (max_over_time(up{job="carillon"}[1h]))
            unless group by (namespace, app_kubernetes_io_instance) (up{job="carillon"})
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "No node is left in {{ $labels.namespace }}"
            runbook: docs/RUNBOOKS.md#all-nodes-are-gone
        - alert: CarillonNoMajority
          expr: >-
            max by (namespace, app_kubernetes_io_instance) (carillon_in_view) == 0
          for: 30s
          labels:
            severity: critical
          annotations:
            summary: "No node in {{ $labels.namespace }} is in the view: the cluster serves no clients"
            runbook: docs/RUNBOOKS.md#lost-majority
        - alert: CarillonTwoClusters
          expr: >-
            max by (namespace, app_kubernetes_io_instance) (carillon_foreign_clusters) > 0
          labels:
            severity: critical
          annotations:
            summary: "The nodes in {{ $labels.namespace }} have found a second cluster at their peer addresses"
            runbook: docs/RUNBOOKS.md#two-clusters
        - alert: CarillonNodeOutOfView
          expr: >-
            carillon_in_view == 0
          for: 2m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} is not in the view"
            runbook: docs/RUNBOOKS.md#a-node-is-out-of-the-view
        - alert: CarillonMembersMissing
          expr: >-
            max by (namespace, app_kubernetes_io_instance) (carillon_members)
            < max by (namespace, app_kubernetes_io_instance) (carillon_members_expected)
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "The cluster in {{ $labels.namespace }} has fewer members than expected"
            runbook: docs/RUNBOOKS.md#members-are-missing
        - alert: CarillonNoSpareNode
          expr: >-
            sum by (namespace, app_kubernetes_io_instance) (carillon_in_view)
            <= floor(max by (namespace, app_kubernetes_io_instance) (carillon_raft_voters) / 2) + 1
            and max by (namespace, app_kubernetes_io_instance) (carillon_raft_voters) > 1
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "One more lost node stops the cluster in {{ $labels.namespace }}"
            runbook: docs/RUNBOOKS.md#no-spare-node
        - alert: CarillonCriticalHost
          expr: >-
            max by (namespace, app_kubernetes_io_instance) (carillon_critical_host) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "The loss of one host stops the cluster in {{ $labels.namespace }}"
            runbook: docs/RUNBOOKS.md#a-majority-depends-on-one-host
        - alert: CarillonFenced
          expr: >-
            increase(carillon_fences_total[15m]) > 0
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} lost contact to the majority and disconnected its clients"
            runbook: docs/RUNBOOKS.md#a-node-was-fenced
        - alert: CarillonElections
          expr: >-
            sum by (namespace, app_kubernetes_io_instance) (increase(carillon_elections_won_total[30m])) > 3
          labels:
            severity: warning
          annotations:
            summary: "Leaders change often in {{ $labels.namespace }}"
            runbook: docs/RUNBOOKS.md#leaders-change-often
        - alert: CarillonNoCommit
          expr: >-
            carillon_raft_commit_wait_seconds > 5
          for: 30s
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.pod }} cannot commit: no node can join or leave, and changes of streams get no replies"
            runbook: docs/RUNBOOKS.md#raft-cannot-commit
        - alert: CarillonKeysNearlyFull
          expr: >-
            max by (namespace, app_kubernetes_io_instance, what) (carillon_key_used_bytes / carillon_key_limit_bytes)
            >= 0.8
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: "The {{ $labels.what }} in {{ $labels.namespace }} are near their limit"
            runbook: docs/RUNBOOKS.md#the-keys-are-full
        - alert: CarillonChangesRefused
          expr: >-
            max by (namespace, app_kubernetes_io_instance) (increase(carillon_key_changes_refused_total[5m])) > 0
          labels:
            severity: critical
          annotations:
            summary: "Changes of keys in {{ $labels.namespace }} get errors because of a limit"
            runbook: docs/RUNBOOKS.md#the-keys-are-full
        - alert: CarillonKeysEvicted
          expr: >-
            max by (namespace, app_kubernetes_io_instance, what) (increase(carillon_keys_evicted_total[5m])) > 0
          labels:
            severity: warning
          annotations:
            summary: "A limit removes {{ $labels.what }} in {{ $labels.namespace }}"
            runbook: docs/RUNBOOKS.md#the-keys-are-full
        - alert: CarillonReaderOvertaken
          expr: >-
            increase(carillon_connections_closed_total{reason="entries_evicted"}[5m]) > 0
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.pod }} has closed a reader that has lost entries of a full stream"
            runbook: docs/RUNBOOKS.md#the-keys-are-full
        - alert: CarillonMessageTooLong
          expr: >-
            increase(carillon_messages_too_long_total[5m]) > 0
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.pod }} has got a message above the limit, which has reached nobody"
            runbook: docs/RUNBOOKS.md#a-message-is-too-long
        - alert: CarillonVolumeNearlyFull
          expr: >-
            carillon_volume_nearly_full == 1
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} has a nearly full volume: new strings may get errors"
            runbook: docs/RUNBOOKS.md#full-disk
        - alert: CarillonClockSkew
          expr: >-
            carillon_clock_skew_seconds > 1
          for: 2m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} has another time than a peer: locks can expire early"
            runbook: docs/RUNBOOKS.md#clocks-differ
        - alert: CarillonSecretsDiffer
          expr: >-
            carillon_peers_with_other_secret > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} has another cluster secret than a peer: a restart can lock one out"
            runbook: docs/RUNBOOKS.md#secrets-differ
        - alert: CarillonFilesRejected
          expr: >-
            carillon_files_rejected == 1
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.pod }} could not start with its present settings, passwords or certificates"
            runbook: docs/RUNBOOKS.md#a-file-is-rejected
        - alert: CarillonLinkUnsupported
          expr: >-
            carillon_links_unsupported > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} has a link that is too long or loses too many packets"
            runbook: docs/RUNBOOKS.md#a-link-is-poor
        - alert: CarillonDiskSlow
          expr: >-
            carillon_disk_sync_seconds > carillon_disk_sync_seconds_max
          for: 2m
          labels:
            severity: warning
          annotations:
            summary: "The volume of {{ $labels.pod }} is too slow for an election within the lease"
            runbook: docs/RUNBOOKS.md#the-disk-is-slow
        - alert: CarillonLinkDown
          expr: >-
            carillon_link_up == 0 and on (namespace, pod) carillon_in_view == 1
          for: 2m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} has no link to {{ $labels.peer }}"
            runbook: docs/RUNBOOKS.md#a-link-is-down
        - alert: CarillonSlowClients
          expr: >-
            sum by (namespace, pod)
            (rate(carillon_connections_closed_total{reason=~"outbox_hard_limit|outbox_soft_limit|memory_budget"}[5m]))
            > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} repeatedly disconnects clients that read too slowly"
            runbook: docs/RUNBOOKS.md#clients-do-not-keep-up
        - alert: CarillonClientsHoldMuch
          expr: >-
            carillon_clients_held_bytes / carillon_clients_held_bytes_max > 0.8
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "Clients of {{ $labels.pod }} use more than 80 % of clients-bytes-max"
            runbook: docs/RUNBOOKS.md#clients-do-not-keep-up
        - alert: CarillonClientsRefused
          expr: >-
            sum by (namespace, pod, reason)
            (rate(carillon_connections_closed_total{reason=~"too_many_clients|address_limit|no_descriptors"}[5m]))
            > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} rejects clients: {{ $labels.reason }}"
            runbook: docs/RUNBOOKS.md#clients-are-rejected
        - alert: CarillonFewDescriptors
          expr: >-
            carillon_process_open_fds / carillon_process_max_fds > 0.8
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} uses more than 80 % of its file descriptors"
            runbook: docs/RUNBOOKS.md#clients-are-rejected
        - alert: CarillonDeliverySlow
          expr: >-
            histogram_quantile(0.99, sum by (namespace, pod, le) (rate(carillon_delivery_seconds_bucket[5m]))) > 0.1
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} needs more than 100 ms to deliver messages (p99)"
            runbook: docs/RUNBOOKS.md#delivery-is-slow
        - alert: CarillonPanic
          expr: >-
            increase(carillon_connections_closed_total{reason="panic"}[15m]) > 0
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.pod }} panicked and closed a connection"
            runbook: docs/RUNBOOKS.md#a-fault-in-carillon
        - alert: CarillonVolumeFull
          expr: >-
            kubelet_volume_stats_available_bytes{persistentvolumeclaim=~"data-carillon-.*"} /
            kubelet_volume_stats_capacity_bytes < 0.15
          for: 10m
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.persistentvolumeclaim }} is nearly full: its node will stop"
            runbook: docs/RUNBOOKS.md#full-disk
        - alert: CarillonEventsLost
          expr: >-
            increase(carillon_resume_gaps_total[15m]) > 0
          labels:
            severity: warning
          annotations:
            summary: "Clients of {{ $labels.pod }} have missed events, because the nodes no longer stored them"
            runbook: docs/RUNBOOKS.md#events-were-lost
        - alert: CarillonSidecarEventsLost
          expr: >-
            increase(carillon_sidecar_closed_total{reason=~"gap|no_node|not_restored|slow_client|memory_budget"}[15m])
            > 0
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} may have missed events: its sidecar closed a connection for {{ $labels.reason }}"
            runbook: docs/RUNBOOKS.md#events-were-lost
        - alert: CarillonBridgeLost
          expr: >-
            increase(carillon_connections_closed_total{reason="bridge_lost"}[15m]) > 0
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} closed subscribers, because a bridge has died or lost events"
            runbook: docs/RUNBOOKS.md#events-were-lost
        - alert: CarillonShortHistory
          expr: >-
            carillon_resumable_seconds < clamp_max(carillon_resumable_seconds_max / 2, 7.5)
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} keeps too few recent messages for a failover"
            runbook: docs/RUNBOOKS.md#the-history-is-too-short
        - alert: CarillonSidecarNotReady
          expr: >-
            carillon_sidecar_ready == 0
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "The sidecar of {{ $labels.pod }} reaches no node, or has a wrong setting"
            runbook: docs/RUNBOOKS.md#a-sidecar-has-no-node-or-no-redis
        - alert: CarillonSidecarNoRedis
          expr: >-
            carillon_sidecar_redis_up < carillon_sidecar_keys_at
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "The sidecar of {{ $labels.pod }} cannot use the Redis of keys-at"
            runbook: docs/RUNBOOKS.md#a-sidecar-has-no-node-or-no-redis
        - alert: CarillonSidecarDown
          expr: >-
            up{container="carillon-sidecar"} == 0
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "The sidecar of {{ $labels.pod }} does not answer"
            runbook: docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted
        - alert: CarillonSidecarRestarted
          expr: >-
            changes(carillon_sidecar_start_time_seconds[15m]) > 0
          labels:
            severity: warning
          annotations:
            summary: "The sidecar of {{ $labels.pod }} has restarted: its clients may have missed events"
            runbook: docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted
        - alert: CarillonSidecarLost
          expr: >-
            increase(carillon_sidecars_lost_total[15m]) > 0
          labels:
            severity: warning
          annotations:
            summary: "A sidecar of {{ $labels.pod }} has ended abruptly: its subscribers may have missed events"
            runbook: docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted
        - alert: CarillonSidecarRefusesClients
          expr: >-
            rate(carillon_sidecar_closed_total{reason="too_many_clients"}[5m]) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "The sidecar of {{ $labels.pod }} rejects clients"
            runbook: docs/RUNBOOKS.md#clients-are-rejected
        # Needs kube-state-metrics. A host counts if it runs a pod of the sidecars' namespace, other than Carillon's.
        - alert: CarillonHostWithoutSidecar
          expr: >-
            group by (host) (label_replace(
            kube_pod_info{created_by_kind!="DaemonSet", pod!~".*-retire-.*"}
            and on (namespace, pod) kube_pod_status_phase{phase="Running"} == 1
            and on (namespace) max_over_time(carillon_sidecar_for_host[1h]) == 1
            unless on (namespace, pod) up{job="carillon"}, "host", "$1", "node", "(.*)"))
            unless on (host) carillon_sidecar_for_host == 1
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.host }} has no sidecar: applications there cannot connect"
            runbook: docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted
