# For "promtool test rules": each alert fires for the right object and not too early.
rule_files:
  - rules.yaml
evaluation_interval: 30s
tests:
  - name: a node that does not answer
    interval: 1m
    input_series:
      - series: 'up{job="carillon",namespace="app",pod="carillon-0"}'
        values: '1 1 0x20'
      - series: 'up{job="carillon",namespace="app",pod="carillon-1"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 2m
        alertname: CarillonNodeDown
      - eval_time: 5m
        alertname: CarillonNodeDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: carillon
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 does not answer"
              runbook: docs/RUNBOOKS.md#a-node-does-not-answer
  - name: no majority
    interval: 1m
    input_series:
      - series: 'carillon_in_view{namespace="app",pod="carillon-0"}'
        values: '1 1 0x20'
      - series: 'carillon_in_view{namespace="app",pod="carillon-1"}'
        values: '1 1 0x20'
      - series: 'carillon_in_view{namespace="app",pod="carillon-2"}'
        values: '1 1 0x20'
    alert_rule_test:
      - eval_time: 1m
        alertname: CarillonNoMajority
      - eval_time: 5m
        alertname: CarillonNoMajority
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
            exp_annotations:
              summary: "No node in app is in the view: the cluster serves no clients"
              runbook: docs/RUNBOOKS.md#lost-majority
  - name: two clusters
    interval: 1m
    input_series:
      - series: 'carillon_foreign_clusters{namespace="app",pod="carillon-0"}'
        values: '0 0 1x10'
      - series: 'carillon_foreign_clusters{namespace="app",pod="carillon-1"}'
        values: '0x12'
    alert_rule_test:
      - eval_time: 1m
        alertname: CarillonTwoClusters
      - eval_time: 3m
        alertname: CarillonTwoClusters
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
            exp_annotations:
              summary: "The nodes in app have found a second cluster at their peer addresses"
              runbook: docs/RUNBOOKS.md#two-clusters
  - name: a rescued node that stays alone
    interval: 1m
    input_series:
      - series: 'carillon_members{namespace="app",pod="carillon-0"}'
        values: '3 3 1x20'
      - series: 'carillon_members_expected{namespace="app",pod="carillon-0"}'
        values: '3x22'
    alert_rule_test:
      - eval_time: 10m
        alertname: CarillonMembersMissing
      - eval_time: 13m
        alertname: CarillonMembersMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
            exp_annotations:
              summary: "The cluster in app has fewer members than expected"
              runbook: docs/RUNBOOKS.md#members-are-missing
  - name: one node out of the view
    interval: 1m
    input_series:
      - series: 'carillon_in_view{namespace="app",pod="carillon-0"}'
        values: '1 1 0x20'
      - series: 'carillon_in_view{namespace="app",pod="carillon-1"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: CarillonNodeOutOfView
      - eval_time: 6m
        alertname: CarillonNodeOutOfView
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 is not in the view"
              runbook: docs/RUNBOOKS.md#a-node-is-out-of-the-view
  - name: two of three are left
    interval: 1m
    input_series:
      - series: 'carillon_in_view{namespace="app",pod="carillon-0"}'
        values: '1 1 0x30'
      - series: 'carillon_in_view{namespace="app",pod="carillon-1"}'
        values: '1x30'
      - series: 'carillon_in_view{namespace="app",pod="carillon-2"}'
        values: '1x30'
      - series: 'carillon_raft_voters{namespace="app",pod="carillon-0"}'
        values: '3x30'
      - series: 'carillon_raft_voters{namespace="app",pod="carillon-1"}'
        values: '3x30'
      - series: 'carillon_raft_voters{namespace="app",pod="carillon-2"}'
        values: '3x30'
    alert_rule_test:
      - eval_time: 6m
        alertname: CarillonNoSpareNode
      - eval_time: 15m
        alertname: CarillonNoSpareNode
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
            exp_annotations:
              summary: "One more lost node stops the cluster in app"
              runbook: docs/RUNBOOKS.md#no-spare-node
  - name: a node on its own has nothing to spare, and nobody is woken for it
    interval: 1m
    input_series:
      - series: 'carillon_in_view{namespace="app",pod="carillon-0"}'
        values: '1x30'
      - series: 'carillon_raft_voters{namespace="app",pod="carillon-0"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 15m
        alertname: CarillonNoSpareNode
  - name: a fence
    interval: 1m
    input_series:
      - series: 'carillon_fences_total{namespace="app",pod="carillon-0"}'
        values: '0x5 1x20'
      - series: 'carillon_fences_total{namespace="app",pod="carillon-1"}'
        values: '3x30'
    alert_rule_test:
      - eval_time: 4m
        alertname: CarillonFenced
      - eval_time: 10m
        alertname: CarillonFenced
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 lost contact to the majority and disconnected its clients"
              runbook: docs/RUNBOOKS.md#a-node-was-fenced
  - name: many elections
    interval: 1m
    input_series:
      - series: 'carillon_elections_won_total{namespace="app",pod="carillon-0"}'
        values: '0+1x10 10x30'
      - series: 'carillon_elections_won_total{namespace="app",pod="carillon-1"}'
        values: '0+1x10 10x30'
    alert_rule_test:
      - eval_time: 1m
        alertname: CarillonElections
      - eval_time: 11m
        alertname: CarillonElections
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
            exp_annotations:
              summary: "Leaders change often in app"
              runbook: docs/RUNBOOKS.md#leaders-change-often
  - name: a leader that commits nothing
    interval: 30s
    input_series:
      - series: 'carillon_raft_commit_wait_seconds{namespace="app",pod="carillon-0"}'
        values: '0 0 4 34 64 94'
    alert_rule_test:
      - eval_time: 1m
        alertname: CarillonNoCommit
      - eval_time: 2m
        alertname: CarillonNoCommit
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 cannot commit: no node can join or leave, and changes of streams get no replies"
              runbook: docs/RUNBOOKS.md#raft-cannot-commit
  - name: full keys, and a single loss of each kind
    interval: 1m
    input_series:
      - series: 'carillon_key_used_bytes{namespace="app",pod="carillon-0",what="strings"}'
        values: '80x10'
      - series: 'carillon_key_limit_bytes{namespace="app",pod="carillon-0",what="strings"}'
        values: '100x10'
      - series: 'carillon_key_used_bytes{namespace="app",pod="carillon-0",what="streams"}'
        values: '79x10'
      - series: 'carillon_key_limit_bytes{namespace="app",pod="carillon-0",what="streams"}'
        values: '100x10'
      - series: 'carillon_key_changes_refused_total{namespace="app",pod="carillon-0"}'
        values: '0x5 1x5'
      - series: 'carillon_keys_evicted_total{namespace="app",pod="carillon-0",what="strings"}'
        values: '7x10'
      - series: 'carillon_keys_evicted_total{namespace="app",pod="carillon-0",what="entries"}'
        values: '0x5 1x5'
      - series: 'carillon_connections_closed_total{namespace="app",pod="carillon-0",reason="entries_evicted"}'
        values: '0x5 1x5'
      - series: 'carillon_messages_too_long_total{namespace="app",pod="carillon-0"}'
        values: '0x5 1x5'
    alert_rule_test:
      - eval_time: 8m
        alertname: CarillonKeysNearlyFull
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              what: strings
            exp_annotations:
              summary: "The strings in app are near their limit"
              runbook: docs/RUNBOOKS.md#the-keys-are-full
      - eval_time: 8m
        alertname: CarillonChangesRefused
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
            exp_annotations:
              summary: "Changes of keys in app get errors because of a limit"
              runbook: docs/RUNBOOKS.md#the-keys-are-full
      - eval_time: 8m
        alertname: CarillonKeysEvicted
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              what: entries
            exp_annotations:
              summary: "A limit removes entries in app"
              runbook: docs/RUNBOOKS.md#the-keys-are-full
      - eval_time: 8m
        alertname: CarillonReaderOvertaken
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
              pod: carillon-0
              reason: entries_evicted
            exp_annotations:
              summary: "carillon-0 has closed a reader that has lost entries of a full stream"
              runbook: docs/RUNBOOKS.md#the-keys-are-full
      - eval_time: 8m
        alertname: CarillonMessageTooLong
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 has got a message above the limit, which has reached nobody"
              runbook: docs/RUNBOOKS.md#a-message-is-too-long
  - name: a node that has a nearly full volume
    interval: 1m
    input_series:
      - series: 'carillon_volume_nearly_full{namespace="app",pod="carillon-0"}'
        values: '1x10'
      - series: 'carillon_volume_nearly_full{namespace="app",pod="carillon-1"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 8m
        alertname: CarillonVolumeNearlyFull
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 has a nearly full volume: new strings may get errors"
              runbook: docs/RUNBOOKS.md#full-disk
  - name: a node that has another time than a peer
    interval: 1m
    input_series:
      - series: 'carillon_clock_skew_seconds{namespace="app",pod="carillon-0"}'
        values: '60x10'
      - series: 'carillon_clock_skew_seconds{namespace="app",pod="carillon-1"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 8m
        alertname: CarillonClockSkew
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 has another time than a peer: locks can expire early"
              runbook: docs/RUNBOOKS.md#clocks-differ
  - name: a node that has another cluster secret than a peer
    interval: 1m
    input_series:
      - series: 'carillon_peers_with_other_secret{namespace="app",pod="carillon-0"}'
        values: '2x10'
      - series: 'carillon_peers_with_other_secret{namespace="app",pod="carillon-1"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 8m
        alertname: CarillonSecretsDiffer
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 has another cluster secret than a peer: a restart can lock one out"
              runbook: docs/RUNBOOKS.md#secrets-differ
  - name: a node that has a link that is too long or loses too many packets
    interval: 1m
    input_series:
      - series: 'carillon_links_unsupported{namespace="app",pod="carillon-0"}'
        values: '1x10'
      - series: 'carillon_links_unsupported{namespace="app",pod="carillon-1"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 8m
        alertname: CarillonLinkUnsupported
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 has a link that is too long or loses too many packets"
              runbook: docs/RUNBOOKS.md#a-link-is-poor
  - name: a disk that is too slow, and one spike
    interval: 1m
    input_series:
      - series: 'carillon_disk_sync_seconds{namespace="app",pod="carillon-0"}'
        values: '0.004 0.3x10'
      - series: 'carillon_disk_sync_seconds_max{namespace="app",pod="carillon-0"}'
        values: '0.2x11'
      - series: 'carillon_disk_sync_seconds{namespace="app",pod="carillon-1"}'
        values: '0.004 0.3 0.004x9'
      - series: 'carillon_disk_sync_seconds_max{namespace="app",pod="carillon-1"}'
        values: '0.2x11'
    alert_rule_test:
      - eval_time: 2m
        alertname: CarillonDiskSlow
      - eval_time: 5m
        alertname: CarillonDiskSlow
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "The volume of carillon-0 is too slow for an election within the lease"
              runbook: docs/RUNBOOKS.md#the-disk-is-slow
  - name: a link that is down
    interval: 1m
    input_series:
      - series: 'carillon_link_up{namespace="app",pod="carillon-0",peer="carillon-1"}'
        values: '1 1 0x20'
      - series: 'carillon_in_view{namespace="app",pod="carillon-0"}'
        values: '1x20'
      - series: 'carillon_link_up{namespace="app",pod="carillon-1",peer="carillon-0"}'
        values: '1 1 0x20'
      - series: 'carillon_in_view{namespace="app",pod="carillon-1"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: CarillonLinkDown
      - eval_time: 6m
        alertname: CarillonLinkDown
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
              peer: carillon-1
            exp_annotations:
              summary: "carillon-0 has no link to carillon-1"
              runbook: docs/RUNBOOKS.md#a-link-is-down
  - name: clients that do not read
    interval: 1m
    input_series:
      - series: 'carillon_connections_closed_total{namespace="app",pod="carillon-0",reason="outbox_hard_limit"}'
        values: '0+1x30'
      - series: 'carillon_connections_closed_total{namespace="app",pod="carillon-1",reason="quit"}'
        values: '0+9x30'
    alert_rule_test:
      - eval_time: 1m
        alertname: CarillonSlowClients
      - eval_time: 15m
        alertname: CarillonSlowClients
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 repeatedly disconnects clients that read too slowly"
              runbook: docs/RUNBOOKS.md#clients-do-not-keep-up
  - name: clients that hold much
    interval: 1m
    input_series:
      - series: 'carillon_clients_held_bytes{namespace="app",pod="carillon-0"}'
        values: '50 90x30'
      - series: 'carillon_clients_held_bytes_max{namespace="app",pod="carillon-0"}'
        values: '100x30'
    alert_rule_test:
      - eval_time: 2m
        alertname: CarillonClientsHoldMuch
      - eval_time: 10m
        alertname: CarillonClientsHoldMuch
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "Clients of carillon-0 use more than 80 % of clients-bytes-max"
              runbook: docs/RUNBOOKS.md#clients-do-not-keep-up
  - name: clients that are refused
    interval: 1m
    input_series:
      - series: 'carillon_connections_closed_total{namespace="app",pod="carillon-0",reason="too_many_clients"}'
        values: '0+1x30'
    alert_rule_test:
      - eval_time: 1m
        alertname: CarillonClientsRefused
      - eval_time: 15m
        alertname: CarillonClientsRefused
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
              reason: too_many_clients
            exp_annotations:
              summary: "carillon-0 rejects clients: too_many_clients"
              runbook: docs/RUNBOOKS.md#clients-are-rejected
  - name: few descriptors
    interval: 1m
    input_series:
      - series: 'carillon_process_open_fds{namespace="app",pod="carillon-0"}'
        values: '50 90x30'
      - series: 'carillon_process_max_fds{namespace="app",pod="carillon-0"}'
        values: '100x30'
    alert_rule_test:
      - eval_time: 2m
        alertname: CarillonFewDescriptors
      - eval_time: 10m
        alertname: CarillonFewDescriptors
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 uses more than 80 % of its file descriptors"
              runbook: docs/RUNBOOKS.md#clients-are-rejected
  - name: slow delivery
    interval: 1m
    input_series:
      - series: 'carillon_delivery_seconds_bucket{namespace="app",pod="carillon-0",le="0.1"}'
        values: '0x30'
      - series: 'carillon_delivery_seconds_bucket{namespace="app",pod="carillon-0",le="1.0"}'
        values: '0+10x30'
      - series: 'carillon_delivery_seconds_bucket{namespace="app",pod="carillon-0",le="+Inf"}'
        values: '0+10x30'
      - series: 'carillon_delivery_seconds_bucket{namespace="app",pod="carillon-1",le="0.1"}'
        values: '0+10x30'
      - series: 'carillon_delivery_seconds_bucket{namespace="app",pod="carillon-1",le="+Inf"}'
        values: '0+10x30'
    alert_rule_test:
      - eval_time: 2m
        alertname: CarillonDeliverySlow
      - eval_time: 15m
        alertname: CarillonDeliverySlow
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 needs more than 100 ms to deliver messages (p99)"
              runbook: docs/RUNBOOKS.md#delivery-is-slow
  - name: a fault
    interval: 1m
    input_series:
      - series: 'carillon_connections_closed_total{namespace="app",pod="carillon-0",reason="panic"}'
        values: '0x5 1x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: CarillonPanic
      - eval_time: 10m
        alertname: CarillonPanic
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
              pod: carillon-0
              reason: panic
            exp_annotations:
              summary: "carillon-0 panicked and closed a connection"
              runbook: docs/RUNBOOKS.md#a-fault-in-carillon
  - name: a full volume
    interval: 1m
    input_series:
      - series: 'kubelet_volume_stats_available_bytes{namespace="app",persistentvolumeclaim="data-carillon-0"}'
        values: '50 10x30'
      - series: 'kubelet_volume_stats_capacity_bytes{namespace="app",persistentvolumeclaim="data-carillon-0"}'
        values: '100x30'
    alert_rule_test:
      - eval_time: 5m
        alertname: CarillonVolumeFull
      - eval_time: 20m
        alertname: CarillonVolumeFull
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
              persistentvolumeclaim: data-carillon-0
            exp_annotations:
              summary: "data-carillon-0 is nearly full: its node will stop"
              runbook: docs/RUNBOOKS.md#full-disk
  - name: all nodes are gone, and so is what is scraped of them
    interval: 1m
    input_series:
      - series: 'up{job="carillon",namespace="app",pod="carillon-0"}'
        values: '1x10 stale'
      - series: 'up{job="carillon",namespace="other",pod="carillon-0"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 14m
        alertname: CarillonGone
      - eval_time: 17m
        alertname: CarillonGone
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
            exp_annotations:
              summary: "No node is left in app"
              runbook: docs/RUNBOOKS.md#all-nodes-are-gone
  - name: one of two installations in a namespace
    interval: 1m
    input_series:
      - series: 'carillon_in_view{namespace="app",app_kubernetes_io_instance="a",pod="a-0"}'
        values: '1x20'
      - series: 'carillon_in_view{namespace="app",app_kubernetes_io_instance="b",pod="b-0"}'
        values: '1 0x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: CarillonNoMajority
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
              app_kubernetes_io_instance: b
            exp_annotations:
              summary: "No node in app is in the view: the cluster serves no clients"
              runbook: docs/RUNBOOKS.md#lost-majority
  - name: two of three nodes stay on one host after a drain
    interval: 1m
    input_series:
      - series: 'carillon_critical_host{namespace="app",pod="carillon-0"}'
        values: '0 1x20'
      - series: 'carillon_critical_host{namespace="app",pod="carillon-1"}'
        values: '0 1x20'
    alert_rule_test:
      - eval_time: 10m
        alertname: CarillonCriticalHost
      - eval_time: 17m
        alertname: CarillonCriticalHost
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
            exp_annotations:
              summary: "The loss of one host stops the cluster in app"
              runbook: docs/RUNBOOKS.md#a-majority-depends-on-one-host
  - name: one pod loses events, and another one has only a burst, a start and no Redis
    interval: 1m
    input_series:
      - series: 'carillon_resume_gaps_total{namespace="app",pod="sick"}'
        values: '0 0 1x20'
      - series: 'carillon_resume_gaps_total{namespace="app",pod="well"}'
        values: '0x22'
      - series: 'carillon_sidecar_closed_total{namespace="app",pod="sick",reason="gap"}'
        values: '0 0 1x20'
      - series: 'carillon_sidecar_closed_total{namespace="app",pod="well",reason="gap"}'
        values: '0x22'
      - series: 'carillon_sidecar_closed_total{namespace="app",pod="sick",reason="client_closed"}'
        values: '0+1x22'
      - series: 'carillon_sidecar_closed_total{namespace="app",pod="well",reason="client_closed"}'
        values: '0+1x22'
      - series: 'carillon_connections_closed_total{namespace="app",pod="sick",reason="bridge_lost"}'
        values: '0 0 1x20'
      - series: 'carillon_connections_closed_total{namespace="app",pod="well",reason="bridge_lost"}'
        values: '0x22'
      - series: 'carillon_resumable_seconds{namespace="app",pod="sick"}'
        values: '15 6x20'
      - series: 'carillon_resumable_seconds{namespace="app",pod="well"}'
        values: '15x7 2 15x12'
      - series: 'carillon_resumable_seconds_max{namespace="app",pod="sick"}'
        values: '900x21'
      - series: 'carillon_resumable_seconds_max{namespace="app",pod="well"}'
        values: '900x21'
      - series: 'carillon_sidecar_ready{namespace="app",pod="sick"}'
        values: '1 0x20'
      - series: 'carillon_sidecar_ready{namespace="app",pod="well"}'
        values: '0 1x20'
      - series: 'carillon_sidecar_redis_up{namespace="app",pod="sick"}'
        values: '1 0x20'
      - series: 'carillon_sidecar_redis_up{namespace="app",pod="well"}'
        values: '0x21'
      - series: 'carillon_sidecar_keys_at{namespace="app",pod="sick"}'
        values: '1x21'
      - series: 'carillon_sidecar_keys_at{namespace="app",pod="well"}'
        values: '0x21'
    alert_rule_test:
      - eval_time: 8m
        alertname: CarillonEventsLost
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: sick
            exp_annotations:
              summary: "Clients of sick have missed events, because the nodes no longer stored them"
              runbook: docs/RUNBOOKS.md#events-were-lost
      - eval_time: 8m
        alertname: CarillonBridgeLost
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: sick
              reason: bridge_lost
            exp_annotations:
              summary: "sick closed subscribers, because a bridge has died or lost events"
              runbook: docs/RUNBOOKS.md#events-were-lost
      - eval_time: 8m
        alertname: CarillonSidecarEventsLost
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: sick
              reason: gap
            exp_annotations:
              summary: "sick may have missed events: its sidecar closed a connection for gap"
              runbook: docs/RUNBOOKS.md#events-were-lost
      - eval_time: 8m
        alertname: CarillonShortHistory
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: app
              pod: sick
            exp_annotations:
              summary: "sick keeps too few recent messages for a failover"
              runbook: docs/RUNBOOKS.md#the-history-is-too-short
      - eval_time: 8m
        alertname: CarillonSidecarNotReady
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
              pod: sick
            exp_annotations:
              summary: "The sidecar of sick reaches no node, or has a wrong setting"
              runbook: docs/RUNBOOKS.md#a-sidecar-has-no-node-or-no-redis
      - eval_time: 8m
        alertname: CarillonSidecarNoRedis
        exp_alerts:
          - exp_labels:
              severity: critical
              namespace: app
              pod: sick
            exp_annotations:
              summary: "The sidecar of sick cannot use the Redis of keys-at"
              runbook: docs/RUNBOOKS.md#a-sidecar-has-no-node-or-no-redis
  - name: sidecars that are killed or silent, beside a deploy
    interval: 1m
    input_series:
      - series: 'up{container="carillon-sidecar",pod="silent"}'
        values: '1 0x20'
      - series: 'up{container="carillon-sidecar",pod="old"}'
        values: '1 1 0 stale'
      - series: 'up{container="carillon-sidecar",pod="new"}'
        values: '_ 0 0 1x20'
      - series: 'carillon_sidecar_start_time_seconds{pod="killed"}'
        values: '100 100 220x20'
      - series: 'carillon_sidecar_start_time_seconds{pod="old"}'
        values: '100 100 stale'
      - series: 'carillon_sidecar_start_time_seconds{pod="new"}'
        values: '_ _ _ 280x20'
      - series: 'carillon_sidecar_closed_total{pod="full",reason="too_many_clients"}'
        values: '0+1x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: CarillonSidecarDown
        exp_alerts: []
      - eval_time: 8m
        alertname: CarillonSidecarDown
        exp_alerts:
          - exp_labels:
              severity: critical
              container: carillon-sidecar
              pod: silent
            exp_annotations:
              summary: "The sidecar of silent does not answer"
              runbook: docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted
      - eval_time: 8m
        alertname: CarillonSidecarRestarted
        exp_alerts:
          - exp_labels:
              severity: warning
              pod: killed
            exp_annotations:
              summary: "The sidecar of killed has restarted: its clients may have missed events"
              runbook: docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted
      - eval_time: 8m
        alertname: CarillonSidecarRefusesClients
        exp_alerts:
          - exp_labels:
              severity: warning
              pod: full
              reason: too_many_clients
            exp_annotations:
              summary: "The sidecar of full rejects clients"
              runbook: docs/RUNBOOKS.md#clients-are-rejected
  - name: a host with an application and no sidecar
    interval: 1m
    input_series:
      - series: 'kube_pod_info{namespace="app",pod="shop-1",node="served"}'
        values: '1x20'
      - series: 'kube_pod_status_phase{namespace="app",pod="shop-1",phase="Running"}'
        values: '1x20'
      - series: 'kube_pod_info{namespace="app",pod="shop-2",node="tainted"}'
        values: '1x20'
      - series: 'kube_pod_status_phase{namespace="app",pod="shop-2",phase="Running"}'
        values: '1x20'
      - series: 'kube_pod_info{namespace="app",pod="shop-3",node="new"}'
        values: '1x20'
      - series: 'kube_pod_status_phase{namespace="app",pod="shop-3",phase="Running"}'
        values: '1x20'
      - series: 'kube_pod_info{namespace="tools",pod="other",node="foreign"}'
        values: '1x20'
      - series: 'kube_pod_status_phase{namespace="tools",pod="other",phase="Running"}'
        values: '1x20'
      - series: 'kube_pod_info{namespace="app",pod="carillon-0",node="storage"}'
        values: '1x20'
      - series: 'kube_pod_status_phase{namespace="app",pod="carillon-0",phase="Running"}'
        values: '1x20'
      - series: 'up{job="carillon",namespace="app",pod="carillon-0"}'
        values: '1x20'
      - series: 'carillon_sidecar_for_host{namespace="app",host="served"}'
        values: '1x20'
      - series: 'carillon_sidecar_for_host{namespace="app",host="new"}'
        values: '_ _ _ 1x20'
      - series: 'carillon_sidecar_for_host{namespace="tools",host=""}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: CarillonHostWithoutSidecar
        exp_alerts: []
      - eval_time: 6m
        alertname: CarillonHostWithoutSidecar
        exp_alerts:
          - exp_labels:
              severity: critical
              host: tainted
            exp_annotations:
              summary: "tainted has no sidecar: applications there cannot connect"
              runbook: docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted
  - name: a node that has rejected a file, and one that has lost a sidecar
    interval: 1m
    input_series:
      - series: 'carillon_files_rejected{pod="carillon-0"}'
        values: '0 1x10'
      - series: 'carillon_sidecars_lost_total{pod="carillon-1"}'
        values: '0 0 1x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: CarillonFilesRejected
        exp_alerts:
          - exp_labels:
              severity: critical
              pod: carillon-0
            exp_annotations:
              summary: "carillon-0 could not start with its present settings, passwords or certificates"
              runbook: docs/RUNBOOKS.md#a-file-is-rejected
      - eval_time: 4m
        alertname: CarillonSidecarLost
        exp_alerts:
          - exp_labels:
              severity: warning
              pod: carillon-1
            exp_annotations:
              summary: "A sidecar of carillon-1 has ended abruptly: its subscribers may have missed events"
              runbook: docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted
