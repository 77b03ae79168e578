# Alerts and recorded ratios. They expect the jobs quire-storage, quire-compute and, with page servers, quire-pages:
#
#   scrape_configs:
#     - job_name: quire-storage
#       static_configs: [{ targets: ["storage-1:8080", "storage-2:8080", "storage-3:8080"] }]
#     - job_name: quire-compute
#       static_configs: [{ targets: ["compute-1:8080", "compute-2:8080"] }]
#     - job_name: quire-pages
#       static_configs: [{ targets: ["pages-1:8080", "pages-2:8080"] }]
#
# Page servers need a job of their own: every target of quire-storage counts as a voter.
#
# Durations are summaries: {quantile="0.99"} is of one node over the last minute or so and cannot be averaged over nodes;
# _sum / _count can. A counter appears when it first counts, so for what should never happen "is new" counts as "rose".
# `severity: page` wakes a person, `ticket` can wait until the morning.

groups:
  - name: quire-ratios
    rules:
      # pages that did not have to be fetched / pages read
      - record: quire:cache_hit:ratio_rate5m
        expr: |
          sum by (job, instance, cache) (rate(quire_cache_pages_total{tier!="remote"}[5m]))
            / sum by (job, instance, cache) (rate(quire_cache_pages_total[5m]))
      # failed requests to the object store / requests; "not_found" is an answer, not a failure
      - record: quire:objects_errors:ratio_rate5m
        expr: |
          sum by (job, instance) (rate(quire_objects_requests_total{outcome="error"}[5m]))
            / sum by (job, instance) (rate(quire_objects_requests_total[5m]))
      # commits by outcome / commits
      - record: quire:commits:ratio_rate5m
        expr: |
          sum by (outcome) (rate(quire_storage_commits_total[5m]))
            / on () group_left () sum (rate(quire_storage_commits_total[5m]))
      # commits that share a flush to disk: log entries / fsyncs
      - record: quire:appends_per_fsync:mean5m
        expr: |
          rate(quire_storage_appends_per_fsync_sum[5m]) / rate(quire_storage_appends_per_fsync_count[5m])

      # write amplification: bytes put into the object store / bytes committed; may be below 1, since only objects are compressed
      - record: quire:write_amplification:ratio_rate1h
        expr: |
          sum(rate(quire_objects_bytes_total{direction="out"}[1h])) / sum(rate(quire_storage_committed_bytes_total[1h]))
      # space amplification: bytes stored / bytes of rows that are not deleted
      - record: quire:space_amplification:ratio
        expr: |
          max((quire_storage_segment_bytes + quire_storage_retired_bytes) / quire_storage_live_bytes)

  - name: quire-storage
    rules:
      - alert: QuireStorageQuorumLost
        # nodes up <= half of the nodes
        expr: sum(up{job="quire-storage"}) <= count(up{job="quire-storage"}) / 2
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "Only {{ $value }} storage nodes answer: no majority, so no commits and no snapshots"
      - alert: QuireStorageNodeDown
        expr: up{job="quire-storage"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Storage node {{ $labels.instance }} is down: of three, the next failure stops commits"
      - alert: QuireCommitsFail
        # commits that ended with neither success, conflict nor refusal / commits, on the node that led them
        expr: |
          sum by (instance) (rate(quire_storage_commits_total{outcome="error"}[5m]))
            / sum by (instance) (rate(quire_storage_commits_total[5m])) > 0.01
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the commits at {{ $labels.instance }} fail"
      - alert: QuireCommitsSlow
        expr: quire_storage_commit_seconds{quantile="0.99"} > 0.5 and on (instance) rate(quire_storage_commit_seconds_count[5m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "1 of 100 commits at {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}"
      - alert: QuireConflictsMany
        # commits that lost to another transaction and must begin again / commits
        expr: quire:commits:ratio_rate5m{outcome="conflict"} > 0.2
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the commits are conflicts: clients write the same rows"
      - alert: QuireFsyncSlow
        # a fsync of the log is the floor of every commit
        expr: quire_storage_fsync_seconds{quantile="0.99"} > 0.1 and on (instance) rate(quire_storage_fsync_seconds_count[5m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "1 of 100 fsyncs on {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}: look at its disk"
      - alert: QuireDiskNearlyFull
        # below 512 MiB commits are refused
        expr: quire_storage_disk_free_bytes < 2 * 1024 * 1024 * 1024
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Storage node {{ $labels.node }} at {{ $labels.instance }} has {{ $value | humanize1024 }}B left on its disk: next, commits are refused"
      - alert: QuireArchiveBehind
        # about a second is normal; commits do not wait for it
        expr: quire_archive_lag_seconds > 60
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The archive of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind: were all storage nodes lost now, so much would be gone"
      - alert: QuireStoreUnchecked
        # docs/operating/wrong-store.md
        expr: quire_storage_store_checked == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Storage node {{ $labels.node }} has not found its database in the object store, and writes nothing there"
      - alert: QuireForgottenDatabaseRuns
        # docs/operating/wrong-store.md
        expr: quire_storage_forgotten == 1
        labels: { severity: page }
        annotations:
          summary: "The database of {{ $labels.instance }} was said to be gone for good, and runs: clients may be writing to two databases"
      - alert: QuireFollowerBehind
        # entries in the leader's log that are not known to be on the follower; the log keeps 5,000 behind its last snapshot
        expr: quire_storage_follower_lag_entries > 10000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Storage node {{ $labels.follower }} is {{ $value }} log entries behind the leader"
      - alert: QuireLeaderUnknown
        expr: max(quire_storage_leader) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "No storage node leads: no commits and no snapshots"
      - alert: QuireCommitsDelayed
        # rows come in faster than they are sealed and compacted
        expr: rate(quire_storage_delayed_commits_total[5m]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Commits at {{ $labels.instance }} wait for sealing and compaction: look at its CPU and at the object store"
      - alert: QuireCompactionsFail
        expr: increase(quire_storage_compactions_failed_total[15m]) > 3
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot compact segments: deleted rows and small segments gather"
      - alert: QuireSealsFail
        # rows that cannot become segments stay in the log's memory and disk, which grow
        expr: |
          increase(quire_storage_seals_failed_total[15m]) > 3
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot seal rows into segments: is the object store writable?"
      - alert: QuirePagesFail
        # pages that were asked for and could not be had / pages
        expr: |
          sum by (instance) (rate(quire_storage_pages_failed_total[5m])) / sum by (instance) (rate(quire_storage_pages_total[5m])) > 0.01
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the pages that {{ $labels.instance }} is asked for cannot be read"

  - name: quire-objects
    rules:
      - alert: QuireObjectStoreFails
        expr: quire:objects_errors:ratio_rate5m > 0.05
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.instance }}'s requests to the object store fail"
      - alert: QuireObjectDeletesFail
        # deletes fail and none succeeds; they may be too few to show in the ratio above
        expr: |
          increase(quire_objects_requests_total{operation="delete", outcome="error"}[1h]) > 0
            unless on (instance) increase(quire_objects_requests_total{operation="delete", outcome="ok"}[1h]) > 0
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot delete objects, so the object store only grows: see docs/operating/s3.md"
      - alert: QuireObjectStoreSlow
        expr: |
          quire_objects_request_seconds{quantile="0.99"} > 5 and on (instance, operation) rate(quire_objects_request_seconds_count[5m]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "1 of 100 {{ $labels.operation }} requests of {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}"

  - name: quire-certificates
    rules:
      - alert: QuireNodeCertificateExpiresSoon
        expr: quire_node_certificate_expires_seconds - time() < 30 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The node certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}: see docs/operating/ports.md"
      - alert: QuireNodeCertificateExpires
        expr: quire_node_certificate_expires_seconds - time() < 3 * 86400
        labels: { severity: page }
        annotations:
          summary: "The node certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}: then it cannot connect to other nodes"
      - alert: QuirePostgresCertificateExpiresSoon
        expr: quire_tls_certificate_expires_seconds - time() < 14 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The certificate of {{ $labels.instance }}'s Postgres port expires in {{ $value | humanizeDuration }}"

  - name: quire-integrity
    rules:
      - alert: QuireStoredPageDamaged
        # found, and read from the next tier: the data is safe there, a disk may not be
        expr: |
          increase(quire_storage_page_checksum_failures_total[15m]) > 0 or (quire_storage_page_checksum_failures_total unless quire_storage_page_checksum_failures_total offset 15m) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} read pages from its disk or the object store with a wrong checksum"
      - alert: QuireSentPageDamaged
        # found by compute in what storage sent, and asked for again
        expr: |
          increase(quire_client_page_checksum_failures_total[15m]) > 0 or (quire_client_page_checksum_failures_total unless quire_client_page_checksum_failures_total offset 15m) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} got pages with a wrong checksum from storage"
      - alert: QuireCachedPageDamaged
        # found in a node's disk cache, and fetched again
        expr: |
          increase(quire_cache_corrupt_pages_total[15m]) > 0 or (quire_cache_corrupt_pages_total unless quire_cache_corrupt_pages_total offset 15m) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} read damaged pages from its disk cache: look at its disk"

  - name: quire-compute
    rules:
      - alert: QuireComputeNodeDown
        expr: up{job="quire-compute"} == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Compute node {{ $labels.instance }} is down"
      - alert: QuireComputeAllDown
        expr: sum(up{job="quire-compute"}) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "No compute node answers"
      - alert: QuireConnectionsNearLimit
        # nine tenths of --max-connections' default, 500
        expr: quire_pg_connections > 450
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} connections; more than --max-connections get an error"
      - alert: QuireLeaderNotFound
        # attempts that did not find a leader, each second
        expr: rate(quire_client_leader_retries_total[5m]) > 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} keeps looking for the storage group's leader"
      - alert: QuirePageRequestsFail
        # failed page requests / page requests; each is asked again elsewhere
        expr: rate(quire_client_page_requests_failed_total[5m]) / rate(quire_client_page_requests_total[5m]) > 0.05
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.instance }}'s page requests fail"
