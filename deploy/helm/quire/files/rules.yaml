# Written by `make manifests` from deploy/prometheus/rules.yaml.
groups:
  - name: quire-ratios
    rules:
      - record: quire:cache_hit:ratio_rate5m
        expr: |
          sum by (namespace, job, instance, cache) (rate(quire_cache_pages_total{tier!="remote"}[5m]))
            / sum by (namespace, job, instance, cache) (rate(quire_cache_pages_total[5m]))
      - record: quire:commits:ratio_rate5m
        expr: |
          sum by (namespace, outcome) (rate(quire_storage_commits_total[5m]))
            / on (namespace) group_left () sum by (namespace) (rate(quire_storage_commits_total[5m]))
      - record: quire:appends_per_fsync:mean5m
        expr: |
          rate(quire_storage_appends_per_fsync_sum[5m]) / rate(quire_storage_appends_per_fsync_count[5m])
      - record: quire:write_amplification:ratio_rate1h
        expr: |
          sum by (namespace) (rate(quire_objects_bytes_total{direction="out"}[1h]))
            / sum by (namespace) (rate(quire_storage_committed_bytes_total[1h]))
      - record: quire:space_amplification:ratio
        expr: |
          max by (namespace) ((quire_storage_segment_bytes + quire_storage_retired_bytes) / quire_storage_live_bytes)
  - name: quire-storage
    rules:
      - alert: QuireStorageQuorumLost
        expr: sum by (namespace) (up{job="quire-storage"}) <= count by (namespace) (up{job="quire-storage"}) / 2
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "Only {{ $value }} storage nodes answer: no majority, so no commits and no snapshots"
          page: docs/operating/running.md#a-lost-storage-node
      - alert: QuireStorageNotScraped
        expr: absent(up{job="quire-storage"}) unless on () up{job="quire-serve"}
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Prometheus has no target in the job quire-storage, so the alerts on storage cannot fire"
          page: docs/operating/monitoring.md#what-to-alert-on
      - alert: QuireStorageNodeDown
        expr: up{job="quire-storage"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Storage node {{ $labels.instance }} is down: of three, the next failure stops commits"
          page: docs/operating/running.md#after-a-crash
      - alert: QuireServeDown
        expr: group by (namespace) (up{job="quire-serve"}) unless on (namespace) quire_storage_leader{job="quire-serve"} == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "No node owns the log: no commits and no snapshots"
          page: docs/operating/log-store.md
      - alert: QuireSpareDown
        expr: up{job="quire-serve"} == 0 and on (namespace) quire_storage_leader{job="quire-serve"} == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is down, and cannot take over from the owner of the log"
          page: docs/operating/log-store.md
      - alert: QuireCommitsFail
        expr: |
          sum by (namespace, instance) (rate(quire_storage_commits_total{outcome="error"}[5m]))
            / sum by (namespace, instance) (rate(quire_storage_commits_total{outcome!="not_leader"}[5m])) > 0.01
            and on (namespace, instance) increase(quire_storage_commits_total{outcome="error"}[2m]) > 0
            unless on (namespace, instance) quire:objects_blamed:bool
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the commits at {{ $labels.instance }} fail"
          page: docs/operating/disk-full.md
      - alert: QuireCommitsSlow
        expr: |
          quire_storage_commit_seconds{quantile="0.99"} > 0.5 and on (namespace, instance) rate(quire_storage_commit_seconds_count[5m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "1 of 100 commits at {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}"
          page: docs/operating/sizing.md
      - alert: QuireConflictsMany
        expr: quire:commits:ratio_rate5m{outcome="conflict"} > 0.2
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the commits are conflicts: clients write the same rows"
          page: docs/guide/transactions-and-retries.md#when-40001-comes
      - alert: QuireFsyncSlow
        expr: |
          quire_storage_fsync_seconds{quantile="0.99"} > 0.1 and on (namespace, instance) rate(quire_storage_fsync_seconds_count[5m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "1 of 100 fsyncs on {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}: look at its disk"
          page: docs/operating/sizing.md
      - alert: QuireDiskNearlyFull
        expr: quire_storage_disk_free_bytes < 2 * 1024 * 1024 * 1024
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Storage node {{ $labels.node }} at {{ $labels.instance }} has {{ $value | humanize1024 }}B left on its disk: next, commits are refused"
          page: docs/operating/disk-full.md
      - record: quire:standby:bool
        expr: group by (namespace) (max_over_time(quire_standby_lag_seconds[5m]) > 0)
      - alert: QuireStandbyBehind
        expr: max by (namespace) (quire_standby_lag_seconds - quire_standby_apply_delay_seconds) > 60
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The standby is {{ $value | humanizeDuration }} behind its primary, beyond its delay: `quire admin status` shows any problem"
          page: docs/operating/standby.md
      - alert: QuireArchiveBehind
        expr: quire_archive_lag_seconds > 60 unless on (namespace, instance) quire:objects_blamed:bool
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The archive of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind: were all storage nodes lost now, so much would be gone"
          page: docs/operating/backup.md#is-it-up-to-date-and-whole
      - alert: QuireArchiveGap
        expr: increase(quire_archive_gaps_total[1h]) > 0 or (quire_archive_gaps_total unless quire_archive_gaps_total offset 1h) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has left a gap in the archive: some points cannot be restored"
          page: docs/operating/archive-gap.md
      - alert: QuireStoreUnchecked
        expr: quire_storage_store_checked == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Storage node {{ $labels.node }} has not found its database in the object store, and writes nothing there"
          page: docs/operating/wrong-store.md#a-node-runs-and-writes-nothing-to-the-store
      - alert: QuireForgottenDatabaseRuns
        expr: quire_storage_forgotten == 1
        labels: { severity: page }
        annotations:
          summary: "The database of {{ $labels.instance }} was said to be gone for good, and runs: clients may be writing to two databases"
          page: docs/operating/wrong-store.md#a-forgotten-database-runs
      - alert: QuireFollowerBehind
        expr: quire_storage_follower_lag_entries > 10000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Storage node {{ $labels.follower }} is {{ $value }} log entries behind the leader"
          page: docs/operating/members.md
      - alert: QuireLeaderUnknown
        expr: max by (namespace) (quire_storage_leader{job!="quire-serve"}) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "No storage node leads: no commits and no snapshots"
          page: docs/operating/running.md#after-a-crash
      - alert: QuireElectionsRepeat
        expr: max by (namespace) (changes(quire_storage_term[30m])) > 5
        labels: { severity: ticket }
        annotations:
          summary: "Storage has had {{ $value }} elections in 30 minutes: look at the nodes' disks, processors and network"
          page: docs/operating/sizing.md
      - alert: QuireCommitsDelayed
        expr: rate(quire_storage_delayed_commits_total[5m]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Commits at {{ $labels.instance }} wait for sealing and compaction: look at its CPU and at the object store"
          page: docs/operating/running.md#configuration
      - alert: QuireLargeCommitsWait
        expr: quire_storage_admission_waiting_bytes > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Large commits keep waiting for admission at {{ $labels.instance }}: clients write faster than the log takes it"
          page: docs/operating/monitoring.md#sessions
      - alert: QuireOldDataHeld
        expr: |
          max by (namespace) (
            quire_storage_oldest_hold_seconds > 6 * 3600 unless quire_storage_oldest_hold_seconds - quire_standby_lag_seconds <= 6 * 3600
          )
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A reader or the archive has kept old data for {{ $value | humanizeDuration }}: the view quire_holds names it"
          page: docs/operating/backup.md#read-an-earlier-point
      - alert: QuireSlotBehind
        expr: max by (namespace) (quire_storage_slot_hold_seconds) > 6 * 3600 unless on (namespace) quire:standby:bool
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A replication slot is {{ $value | humanizeDuration }} behind: the view quire_holds names it"
          page: docs/operating/slots.md
      - alert: QuireSlotLost
        expr: max by (namespace) (quire_storage_slots{state="lost"}) > 0 unless on (namespace) quire:standby:bool
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A replication slot is invalidated, and its consumer gets no changes: see pg_replication_slots"
          page: docs/operating/slots.md
      - alert: QuireCompactionsFail
        expr: increase(quire_storage_compactions_failed_total[15m]) > 3
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot compact segments: deleted rows and small segments gather"
          page: docs/operating/s3.md#requests-and-errors
      - alert: QuireSealsFail
        expr: |
          increase(quire_storage_seals_failed_total[15m]) > 3 and increase(quire_storage_seals_failed_total[3m]) > 0
            unless on (namespace, instance) quire:objects_blamed:bool
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot seal rows into segments: its log has the reason"
          page: docs/operating/s3.md#requests-and-errors
      - alert: QuireIcebergPublicationsFail
        expr: increase(quire_iceberg_failures_total[5m]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot publish tables as Iceberg, so other engines read old rows: its log has the reason"
          page: docs/guide/other-engines.md
      - alert: QuirePagesFail
        expr: |
          sum by (namespace, instance) (rate(quire_storage_pages_failed_total[5m]))
            / sum by (namespace, instance) (rate(quire_storage_pages_total[5m])) > 0.01
            and on (namespace, instance) increase(quire_storage_pages_failed_total[2m]) > 0
            unless on (namespace, instance) quire:objects_blamed:bool
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the pages that {{ $labels.instance }} is asked for cannot be read"
          page: docs/operating/s3.md#requests-and-errors
  - name: quire-objects
    rules:
      - record: quire:objects_errors:ratio_rate5m
        expr: |
          sum by (namespace, job, instance) (rate(quire_objects_requests_total{outcome="error"}[5m]))
            / sum by (namespace, job, instance) (rate(quire_objects_requests_total[5m]))
      - alert: QuireObjectStoreDown
        expr: count by (namespace) (max by (namespace, instance) (quire_objects_down) == 1)
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The object store does not answer {{ $value }} of the nodes: reads of uncached pages fail, and commits are not archived"
          page: docs/operating/store-down.md
      - alert: QuireObjectStoreFails
        expr: |
          max by (namespace) (
            quire:objects_errors:ratio_rate5m > 0.05
              and on (namespace, instance) increase(quire_objects_requests_total{outcome="error"}[2m]) > 0
          ) unless on (namespace) max_over_time(ALERTS{alertname="QuireObjectStoreDown", alertstate="firing"}[5m])
        for: 4m
        labels: { severity: page }
        annotations:
          summary: "Up to {{ $value | humanizePercentage }} of a node's requests to the object store fail"
          page: docs/operating/s3.md#requests-and-errors
      - record: quire:objects_blamed:bool
        expr: |
          group by (namespace, instance) (max_over_time(quire_objects_down[5m]) == 1 or quire:objects_errors:ratio_rate5m > 0.05)
            and on (namespace) max_over_time(ALERTS{alertname=~"QuireObjectStoreDown|QuireObjectStoreFails", alertstate="firing"}[5m])
      - alert: QuireObjectDeletesFail
        expr: |
          increase(quire_objects_requests_total{operation="delete", outcome="error"}[1h]) > 0
            unless on (namespace, instance) increase(quire_objects_requests_total{operation="delete", outcome="ok"}[1h]) > 0
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot delete objects, so the object store only grows"
          page: docs/operating/s3.md
      - alert: QuireObjectStoreSlow
        expr: |
          quire_objects_request_seconds{quantile="0.99"} > 5
            and on (namespace, instance, operation) rate(quire_objects_request_seconds_count[5m]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "1 of 100 {{ $labels.operation }} requests of {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}"
          page: docs/operating/s3.md#requests-and-errors
  - name: quire-certificates
    rules:
      - alert: QuireNodeCertificateExpiresSoon
        expr: quire_node_certificate_expires_seconds - time() < 30 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The node certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          page: docs/operating/ports.md#renew-certificates
      - alert: QuireNodeCertificateExpires
        expr: quire_node_certificate_expires_seconds - time() < 3 * 86400
        labels: { severity: page }
        annotations:
          summary: "The node certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}: then it cannot connect to other nodes"
          page: docs/operating/ports.md#renew-certificates
      - alert: QuirePostgresCertificateExpiresSoon
        expr: quire_tls_certificate_expires_seconds - time() < 14 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The certificate of {{ $labels.instance }}'s Postgres port expires in {{ $value | humanizeDuration }}"
          page: docs/operating/passwords.md#tls
  - name: quire-integrity
    rules:
      - alert: QuireStoredPageDamaged
        expr: |
          increase(quire_storage_page_checksum_failures_total[15m]) > 0 or (quire_storage_page_checksum_failures_total unless quire_storage_page_checksum_failures_total offset 15m) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} read pages from its disk or the object store with a wrong checksum"
          page: docs/operating/page-corrupt.md
      - alert: QuireSentPageDamaged
        expr: |
          increase(quire_client_page_checksum_failures_total[15m]) > 0 or (quire_client_page_checksum_failures_total unless quire_client_page_checksum_failures_total offset 15m) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} got pages with a wrong checksum from storage"
          page: docs/reference/metrics.md#compute
      - alert: QuireCachedPageDamaged
        expr: |
          increase(quire_cache_corrupt_pages_total[15m]) > 0 or (quire_cache_corrupt_pages_total unless quire_cache_corrupt_pages_total offset 15m) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} read damaged pages from its disk cache: look at its disk"
          page: docs/operating/running.md#after-a-crash
  - name: quire-compute
    rules:
      - record: quire:compute_expected:up
        expr: |
          up{job="quire-compute", always_on="true"} or (up{job="quire-compute"} unless on (namespace) up{job="quire-proxy"} == 1)
      - alert: QuireComputeNodeDown
        expr: quire:compute_expected:up == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Compute node {{ $labels.instance }} is down"
          page: docs/operating/running.md#after-a-crash
      - alert: QuireComputeAllDown
        expr: sum by (namespace) (up{job="quire-compute"}) == 0 and on (namespace) quire:compute_expected:up
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "No compute node answers"
          page: docs/operating/running.md#after-a-crash
      - alert: QuireConnectionsNearLimit
        expr: |
          quire_pg_connections > 0.9 * quire_pg_connections_max
            or (quire_pg_connections{job!="quire-proxy"} > 450 unless quire_pg_connections_max)
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} connections; more than --max-connections get an error"
          page: docs/operating/scaling.md
      - alert: QuireQueriesQueued
        expr: quire_sql_queries_queued > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Large queries keep waiting on {{ $labels.instance }}, {{ $value }} now: add a compute node"
          page: docs/operating/scaling.md#the-queue
      - alert: QuireLeaderNotFound
        expr: |
          rate(quire_client_leader_retries_total[5m]) > 1 and increase(quire_client_leader_retries_total[2m]) > 0
            unless on (namespace) (quire:standby:bool and on (namespace) max by (namespace) (quire_storage_applied_lsn) == 0)
            unless on (namespace) quire:objects_blamed:bool
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} keeps looking for the storage group's leader"
          page: docs/operating/ports.md
      - alert: QuirePageRequestsFail
        expr: rate(quire_client_page_requests_failed_total[5m]) / rate(quire_client_page_requests_total[5m]) > 0.05
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.instance }}'s page requests fail"
          page: docs/operating/page-servers.md#when-one-does-not-work
  - name: quire-background
    rules:
      - alert: QuireJobsFail
        expr: |
          group by (namespace) (
            increase(quire_sql_job_runs_total{status="failed"}[1h]) > 0
              or (quire_sql_job_runs_total{status="failed"} unless quire_sql_job_runs_total{status="failed"} offset 1h) > 0
          )
        labels: { severity: ticket }
        annotations:
          summary: "A scheduled job has failed within the last hour: cron.job_run_details has the error"
          page: docs/guide/jobs.md
      - alert: QuireViewRefreshesFail
        expr: sum by (namespace) (quire_sql_failing_views) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} of the materialized views cannot be refreshed: quire_materialized_views has the error"
          page: docs/guide/materialized-views.md#how-fresh-a-view-is
  - name: quire-locks
    rules:
      - alert: QuireLockWaitsLong
        expr: |
          quire_sql_lock_wait_seconds{quantile="0.99", lock!="advisory"} > 10
            and on (namespace, instance, lock) rate(quire_sql_lock_wait_seconds_count[5m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "1 of 100 waits for {{ $labels.lock }} locks on {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}"
          page: docs/guide/locks.md#who-waits-for-whom
      - alert: QuireLocksLost
        expr: |
          increase(quire_client_lost_locks_total[15m]) > 0
            or (quire_client_lost_locks_total unless quire_client_lost_locks_total offset 15m) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Transactions on {{ $labels.instance }} have lost their locks"
          page: docs/guide/locks.md#when-a-node-fails
      - alert: QuireLockHolderSilent
        expr: |
          increase(quire_storage_silent_lock_holders_total[15m]) > 0
            or (quire_storage_silent_lock_holders_total unless quire_storage_silent_lock_holders_total offset 15m) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has released the locks of a compute node that did not answer"
          page: docs/guide/locks.md#when-a-node-fails
  - name: quire-proxy
    rules:
      - alert: QuireProxyDown
        expr: up{job="quire-proxy"} == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Proxy {{ $labels.instance }} is down"
          page: docs/operating/proxy.md#stopping-a-proxy
      - alert: QuireProxiesAllDown
        expr: sum by (namespace) (up{job="quire-proxy"}) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "No proxy answers"
          page: docs/operating/proxy.md
      - alert: QuireSessionsWaitForCompute
        expr: sum by (namespace) (max_over_time(quire_proxy_waiting_sessions[1m])) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Statements keep waiting for a compute node: a group does not wake, or its nodes are full"
          page: docs/operating/proxy.md#scale-to-zero
      - alert: QuireProxyLostSessions
        expr: increase(quire_proxy_lost_sessions_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A compute node has died under sessions of proxy {{ $labels.instance }}"
          page: docs/operating/proxy.md#when-a-compute-node-dies
  - name: quire-pages
    rules:
      - alert: QuirePageServerDown
        expr: up{job="quire-pages"} == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Page server {{ $labels.instance }} is down"
          page: docs/operating/page-servers.md#when-one-stops
      - alert: QuirePageServerJobsFail
        expr: increase(quire_storage_job_retries_total[15m]) > 3
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Page servers keep failing the jobs of {{ $labels.instance }}: its log has the reason"
          page: docs/operating/page-servers.md#when-one-does-not-work
