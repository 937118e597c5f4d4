# Each alert is silent at first, fires, and ends: promtool test rules crdt-host/alerts.test.yml
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - series: up{job="crdt-host"}
        values: 1x4 0x19 1x200
    alert_rule_test:
      - { alertname: HostDown, eval_time: 4m }
      - alertname: HostDown
        eval_time: 22m
        exp_alerts:
          - exp_labels: { job: "crdt-host" }
            exp_annotations:
              summary: Prometheus cannot read the metrics. Check the service and the token.
      - { alertname: HostDown, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: up{job="crdt-host"}
        values: 1x4 stale _x19 1x200
      - series: up{job="another service"}
        values: 1x225
    alert_rule_test:
      - { alertname: NoHosts, eval_time: 4m }
      - alertname: NoHosts
        eval_time: 22m
        exp_alerts:
          - exp_labels: { job: "crdt-host" }
            exp_annotations:
              summary: Service discovery finds no host. Check the pods, and the name of the job.
      - { alertname: NoHosts, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_ready{node="tokyo"}
        values: 1x4 0x19 1x200
    alert_rule_test:
      - { alertname: HostNotReady, eval_time: 4m }
      - alertname: HostNotReady
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: The host must not get requests. Run `crdt-host status`.
      - { alertname: HostNotReady, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_store_refused{node="tokyo"}
        values: 0x4 1x19 0x200
    alert_rule_test:
      - { alertname: StoreRefused, eval_time: 4m }
      - alertname: StoreRefused
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: The peers refuse this store, because it has missed deletions. Run `crdt-host status`.
      - { alertname: StoreRefused, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_store_healthy{node="tokyo"}
        values: 1x4 0x19 1x200
    alert_rule_test:
      - { alertname: StoreFailing, eval_time: 4m }
      - alertname: StoreFailing
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: No new write is durable. Free space, or repair the disk.
      - { alertname: StoreFailing, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_updates_not_durable{node="tokyo"}
        values: 0x4 100+100x19 0x200
    alert_rule_test:
      - { alertname: StoreBehind, eval_time: 4m }
      - alertname: StoreBehind
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: The disk is slower than the writes. Use a faster disk, or write less.
      - { alertname: StoreBehind, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_certificate_end_timestamp_seconds{node="tokyo"}
        values: 1209900x24 31536000x200
    alert_rule_test:
      - { alertname: CertificateEnds, eval_time: 4m }
      - alertname: CertificateEnds
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: The certificate for links ends within two weeks. Renew it.
      - { alertname: CertificateEnds, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_stranded_units{node="tokyo"}
        values: 0x4 30x19 0x200
    alert_rule_test:
      - { alertname: StockStranded, eval_time: 4m }
      - alertname: StockStranded
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: The stock of a lost store cannot be sold. Run `crdt-host reclaim --gone-for-good` on tokyo.
      - { alertname: StockStranded, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_members_missed{node="tokyo"}
        values: 0x4 1x19 0x200
    alert_rule_test:
      - { alertname: MemberMissing, eval_time: 4m }
      - alertname: MemberMissing
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: No host reaches a member. Start it, or retire it.
      - { alertname: MemberMissing, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_members_here{job="crdt-host",node="tokyo"}
        values: 2x4 1x19 2x200
      - series: crdt_sync_members_here{job="crdt-host",node="oslo"}
        values: 2x4 1x19 2x200
      - series: crdt_sync_members_here{job="crdt-host",node="oslo",service="a second scrape"}
        values: 2x4 1x19 2x200
      - series: crdt_sync_members_here{job="another cluster",node="lima"}
        values: 1x225
    alert_rule_test:
      - { alertname: ClusterSplit, eval_time: 4m }
      - alertname: ClusterSplit
        eval_time: 22m
        exp_alerts:
          - exp_labels: { job: "crdt-host" }
            exp_annotations:
              summary: Some running nodes do not reach each other. Check the network and their credentials.
      - { alertname: ClusterSplit, eval_time: 90m }
  # The scrape sets `node` to the machine, and both pods run on one.
  - interval: 1m
    input_series:
      - series: crdt_sync_members_here{job="crdt-host",node="machine",exported_node="tokyo"}
        values: 2x4 1x19 2x200
      - series: crdt_sync_members_here{job="crdt-host",node="machine",exported_node="oslo"}
        values: 2x4 1x19 2x200
      - series: crdt_sync_members_here{job="crdt-host",node="machine",exported_node="oslo",service="a second scrape"}
        values: 2x4 1x19 2x200
    alert_rule_test:
      - { alertname: ClusterSplit, eval_time: 4m }
      - alertname: ClusterSplit
        eval_time: 22m
        exp_alerts:
          - exp_labels: { job: "crdt-host" }
            exp_annotations:
              summary: Some running nodes do not reach each other. Check the network and their credentials.
      - { alertname: ClusterSplit, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_peer_lag_seconds_max{node="tokyo"}
        values: 30x4 60+60x19 0x200
    alert_rule_test:
      - { alertname: PeerBehind, eval_time: 4m }
      - alertname: PeerBehind
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: A peer lacks changes. Check its CPU, its disk and the network.
      - { alertname: PeerBehind, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_divergences_total{node="tokyo"}
        values: 0x4 1x220
    alert_rule_test:
      - { alertname: ReplicasDiverged, eval_time: 4m }
      - alertname: ReplicasDiverged
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: Two hosts had the same updates and different data, or one was reverted to a memory snapshot. Read their logs.
      - { alertname: ReplicasDiverged, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_duplicate_names_total{node="tokyo"}
        values: 0x4 1+1x19 20x200
    alert_rule_test:
      - { alertname: DuplicateName, eval_time: 4m }
      - alertname: DuplicateName
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: Two running hosts have the same name. Give one of them its own certificate.
      - { alertname: DuplicateName, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_drifts_total{node="tokyo"}
        values: 0x4 1+1x19 20x200
    alert_rule_test:
      - { alertname: ClockAhead, eval_time: 4m }
      - alertname: ClockAhead
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: A clock is more than one minute ahead. Check NTP on all machines.
      - { alertname: ClockAhead, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_sync_limit_use{node="tokyo",limit="max_peers"}
        values: 0.8x4 0.9x19 0.4x200
    alert_rule_test:
      - { alertname: ReplicationLimitNear, eval_time: 4m }
      - alertname: ReplicationLimitNear
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo", limit: "max_peers" }
            exp_annotations:
              summary: Raise the option in the label `limit`, on one host after the other.
      - { alertname: ReplicationLimitNear, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_host_limit_use{node="tokyo",limit="max-documents"}
        values: 0.8x4 0.9x19 0.4x200
    alert_rule_test:
      - { alertname: ClientLimitNear, eval_time: 4m }
      - alertname: ClientLimitNear
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo", limit: "max-documents" }
            exp_annotations:
              summary: Raise the option in the label `limit`.
      - { alertname: ClientLimitNear, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_host_jwt_keys_failing{node="tokyo"}
        values: 0x4 1x19 0x200
    alert_rule_test:
      - { alertname: LoginKeysFailing, eval_time: 10m }
      - alertname: LoginKeysFailing
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: The host cannot read --jwt-keys, so tokens with a new key fail. Read its log.
      - { alertname: LoginKeysFailing, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_host_http_requests_total{node="tokyo",route="documents",status="507"}
        values: 0x4 1+1x19 20x200
      - series: crdt_host_http_requests_total{node="tokyo",route="ready",status="503"}
        values: 0+1x225
    alert_rule_test:
      - { alertname: RequestsFailing, eval_time: 4m }
      - alertname: RequestsFailing
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo", route: "documents", status: "507" }
            exp_annotations:
              summary: The host answers requests with an error. Read its log.
      - { alertname: RequestsFailing, eval_time: 90m }
  - interval: 1m
    input_series:
      - series: crdt_host_http_request_duration_seconds_bucket{node="tokyo",route="documents",le="1"}
        values: 0+60x4 240x19 300+60x200
      - series: crdt_host_http_request_duration_seconds_bucket{node="tokyo",route="documents",le="10"}
        values: 0+60x225
      - series: crdt_host_http_request_duration_seconds_bucket{node="tokyo",route="documents",le="+Inf"}
        values: 0+60x225
    alert_rule_test:
      - { alertname: RequestsSlow, eval_time: 4m }
      - alertname: RequestsSlow
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo", route: "documents" }
            exp_annotations:
              summary: One in a hundred requests takes more than a second. Check the disk and the peers.
      - { alertname: RequestsSlow, eval_time: 90m }
  # A counter whose first sample is above zero fires its alert. A later gap in the scrapes does not fire it again.
  - interval: 1m
    input_series:
      - series: crdt_sync_divergences_total{node="tokyo"}
        values: _x5 3x94 stale _x2 3x100
    alert_rule_test:
      - { alertname: ReplicasDiverged, eval_time: 4m }
      - alertname: ReplicasDiverged
        eval_time: 22m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: Two hosts had the same updates and different data, or one was reverted to a memory snapshot. Read their logs.
      - { alertname: ReplicasDiverged, eval_time: 90m }
      - { alertname: ReplicasDiverged, eval_time: 161m }
  - interval: 1m
    input_series:
      - series: crdt_sync_duplicate_names_total{node="tokyo"}
        values: _x5 3x94 stale _x2 3x100
    alert_rule_test:
      - { alertname: DuplicateName, eval_time: 4m }
      - alertname: DuplicateName
        eval_time: 8m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: Two running hosts have the same name. Give one of them its own certificate.
      - { alertname: DuplicateName, eval_time: 90m }
      - { alertname: DuplicateName, eval_time: 106m }
  - interval: 1m
    input_series:
      - series: crdt_sync_drifts_total{node="tokyo"}
        values: _x5 3x94 stale _x2 3x100
    alert_rule_test:
      - { alertname: ClockAhead, eval_time: 4m }
      - alertname: ClockAhead
        eval_time: 8m
        exp_alerts:
          - exp_labels: { node: "tokyo" }
            exp_annotations:
              summary: A clock is more than one minute ahead. Check NTP on all machines.
      - { alertname: ClockAhead, eval_time: 90m }
      - { alertname: ClockAhead, eval_time: 111m }
  - interval: 1m
    input_series:
      - series: crdt_host_http_requests_total{node="tokyo",route="batch",status="503"}
        values: _x5 3x94 stale _x2 3x100
    alert_rule_test:
      - { alertname: RequestsFailing, eval_time: 4m }
      - alertname: RequestsFailing
        eval_time: 13m
        exp_alerts:
          - exp_labels: { node: "tokyo", route: "batch", status: "503" }
            exp_annotations:
              summary: The host answers requests with an error. Read its log.
      - { alertname: RequestsFailing, eval_time: 90m }
      - { alertname: RequestsFailing, eval_time: 111m }
