# Alert rules for Prometheus. Scrape /metrics of each host in a job with the name crdt-host.
#
# `increase` ignores the first sample of a series, for example of a new pod. So each such rule also fires for a counter
# that is above zero, unless it had that value before the window.
groups:
  - name: crdt-host
    rules:
      - alert: HostDown
        expr: up{job="crdt-host"} == 0
        for: 2m
        annotations:
          summary: Prometheus cannot read the metrics. Check the service and the token.
      - alert: NoHosts
        expr: absent(up{job="crdt-host"})
        for: 5m
        annotations:
          summary: Service discovery finds no host. Check the pods, and the name of the job.
      - alert: HostNotReady
        expr: crdt_sync_ready == 0
        for: 5m
        annotations:
          summary: The host must not get requests. Run `crdt-host status`.
      - alert: StoreFailing
        expr: crdt_sync_store_healthy == 0
        for: 1m
        annotations:
          summary: No new write is durable. Free space, or repair the disk.
      - alert: StoreRefused
        expr: crdt_sync_store_refused == 1
        for: 1m
        annotations:
          summary: The peers refuse this store, because it has missed deletions. Run `crdt-host status`.
      - alert: StoreBehind
        expr: delta(crdt_sync_updates_not_durable[5m]) > 100
        for: 10m
        annotations:
          summary: The disk is slower than the writes. Use a faster disk, or write less.
      - alert: CertificateEnds
        expr: crdt_sync_certificate_end_timestamp_seconds - time() < 14 * 86400
        annotations:
          summary: The certificate for links ends within two weeks. Renew it.
      # It fires while garbage collection waits for an unreachable member, until that member rejoins, or is evicted or retired.
      # A node without any connection counts all members that it waits for. The cluster does not wait for a node without a
      # store that has shut down gracefully. It does wait for one with a store, which may restart.
      #
      # After the two sides of a partition have evicted each other, a node cannot tell that from a crash. This alert then
      # continues only while a DNS name with several addresses lists the evicted member. ClusterSplit needs no such name.
      - alert: MemberMissing
        expr: crdt_sync_members_missed > 0
        for: 10m
        annotations:
          summary: No host reaches a member. Start it, or retire it.
      # It fires while a node reaches fewer members than its job has running nodes, even if it has evicted the others.
      # It compares all nodes of a job, so give each cluster its own job. A node that is scraped twice counts once.
      # If the scrape sets a label `node` for the machine, Prometheus renames that of the metric to `exported_node`.
      - alert: ClusterSplit
        expr: min by (job) (crdt_sync_members_here) < count by (job) (count by (job, node, exported_node) (crdt_sync_members_here))
        for: 10m
        annotations:
          summary: Some running nodes do not reach each other. Check the network and their credentials.
      # It covers connected members, and unreachable ones that the cluster waits for. It ends when the member has caught up,
      # or is evicted, retired or revoked.
      - alert: PeerBehind
        expr: crdt_sync_peer_lag_seconds_max > 30
        for: 2m
        annotations:
          summary: A peer lacks changes. Check its CPU, its disk and the network.
      - alert: StockStranded
        expr: crdt_sync_stranded_units > 0
        for: 5m
        annotations:
          summary: The stock of a lost store cannot be sold. Run `crdt-host reclaim --gone-for-good` on {{ $labels.node }}.
      - alert: ReplicasDiverged
        expr: increase(crdt_sync_divergences_total[1h]) > 0
          or (crdt_sync_divergences_total > 0 unless crdt_sync_divergences_total == last_over_time(crdt_sync_divergences_total[1d] offset 1h))
        annotations:
          summary: Two hosts had the same updates and different data, or one was reverted to a memory snapshot. Read their logs.
      - alert: DuplicateName
        expr: increase(crdt_sync_duplicate_names_total[5m]) > 0
          or (crdt_sync_duplicate_names_total > 0 unless crdt_sync_duplicate_names_total == last_over_time(crdt_sync_duplicate_names_total[1d] offset 5m))
        annotations:
          summary: Two running hosts have the same name. Give one of them its own certificate.
      - alert: ClockAhead
        expr: increase(crdt_sync_drifts_total[10m]) > 0
          or (crdt_sync_drifts_total > 0 unless crdt_sync_drifts_total == last_over_time(crdt_sync_drifts_total[1d] offset 10m))
        annotations:
          summary: A clock is more than one minute ahead. Check NTP on all machines.
      - alert: ReplicationLimitNear
        expr: crdt_sync_limit_use > 0.8
        for: 5m
        annotations:
          summary: Raise the option in the label `limit`, on one host after the other.
      - alert: ClientLimitNear
        expr: crdt_host_limit_use > 0.8
        for: 5m
        annotations:
          summary: Raise the option in the label `limit`.
      - alert: LoginKeysFailing
        expr: crdt_host_jwt_keys_failing == 1
        for: 15m
        annotations:
          summary: The host cannot read --jwt-keys, so tokens with a new key fail. Read its log.
      - alert: RequestsFailing
        expr: increase(crdt_host_http_requests_total{route!~"ready|live",status=~"5.."}[10m]) > 0
          or (crdt_host_http_requests_total{route!~"ready|live",status=~"5.."} > 0
          unless crdt_host_http_requests_total == last_over_time(crdt_host_http_requests_total{route!~"ready|live",status=~"5.."}[1d] offset 10m))
        for: 5m
        annotations:
          summary: The host answers requests with an error. Read its log.
      - alert: RequestsSlow
        expr: histogram_quantile(0.99, rate(crdt_host_http_request_duration_seconds_bucket{route="documents"}[5m])) > 1
        for: 10m
        annotations:
          summary: One in a hundred requests takes more than a second. Check the disk and the peers.
