# Unit tests of rules.yaml: `make alerts`. A test lists every alert that fires, so the series named `well` show what stays quiet.
rule_files: [rules.yaml]
evaluation_interval: 1m
# promtool would take the groups in a random order. The alerts for consequences come before their cause here, which is the harder order.
group_eval_order:
  [quire-storage, quire-compute, quire-pages, quire-objects, quire-ratios, quire-certificates, quire-integrity, quire-background, quire-locks, quire-proxy]

tests:
  - name: without a target in the job quire-storage, a ticket says so
    interval: 1m
    input_series:
      - { series: 'up{job="pods", instance="well"}', values: 1+0x30 }
    alert_rule_test:
      - alertname: QuireStorageNotScraped
        eval_time: 10m
        exp_alerts:
          - exp_labels: { job: quire-storage, severity: ticket }
            exp_annotations:
              summary: Prometheus has no target in the job quire-storage, so the alerts on storage cannot fire
              page: docs/operating/monitoring.md#what-to-alert-on
    promql_expr_test:
      # Most tests have no such target, so they leave that alert out.
      - expr: &firing count by (alertname, namespace, instance) (ALERTS{alertstate="firing", alertname!="QuireStorageNotScraped"})
        eval_time: 30m
        exp_samples: []

  - name: with a target in the job quire-storage, that ticket stays away
    interval: 1m
    input_series:
      - { series: 'up{job="quire-storage", instance="well"}', values: 1+0x30 }
    alert_rule_test:
      - { alertname: QuireStorageNotScraped, eval_time: 10m, exp_alerts: [] }

  - name: a spare takes over from the owner of the log, and then loses it
    interval: 1m
    input_series:
      - { series: 'up{job="quire-serve", instance="first"}', values: 1+0x9 0+0x20 }
      - { series: 'quire_storage_leader{job="quire-serve", instance="first"}', values: 1+0x9 stale }
      - { series: 'up{job="quire-serve", instance="second"}', values: 1+0x30 }
      - { series: 'quire_storage_leader{job="quire-serve", instance="second"}', values: _x10 1+0x9 0+0x10 }
    alert_rule_test:
      - { alertname: QuireStorageNotScraped, eval_time: 9m, exp_alerts: [] }
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 18m
        exp_samples:
          - { labels: '{alertname="QuireSpareDown", instance="first"}', value: 1 }
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireServeDown"}', value: 1 }

  - name: storage nodes stop one after the other
    interval: 1m
    input_series:
      - { series: 'up{job="quire-storage", instance="well"}', values: 1+0x30 }
      - { series: 'up{job="quire-storage", instance="first"}', values: 1+0x4 0+0x25 }
      - { series: 'up{job="quire-storage", instance="second"}', values: 1+0x19 0+0x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="QuireStorageNodeDown", instance="first"}', value: 1 }
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireStorageNodeDown", instance="first"}', value: 1 }
          - { labels: '{alertname="QuireStorageNodeDown", instance="second"}', value: 1 }
          - { labels: '{alertname="QuireStorageQuorumLost"}', value: 1 }

  - name: a cluster in another namespace hides no outage
    interval: 1m
    input_series:
      - { series: 'up{job="quire-storage", namespace="a", instance="ill"}', values: 0+0x30 }
      - { series: 'up{job="quire-storage", namespace="b", instance="well"}', values: 1+0x30 }
      - { series: 'up{job="quire-storage", namespace="b", instance="well-too"}', values: 1+0x30 }
      - { series: 'quire_storage_leader{namespace="a", instance="ill"}', values: 0+0x30 }
      - { series: 'quire_storage_leader{namespace="b", instance="well"}', values: 1+0x30 }
      - { series: 'quire_storage_leader{namespace="b", instance="well-too"}', values: 0+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireStorageNodeDown", namespace="a", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireStorageQuorumLost", namespace="a"}', value: 1 }
          - { labels: '{alertname="QuireLeaderUnknown", namespace="a"}', value: 1 }

  - name: commits fail
    interval: 1m
    input_series:
      - { series: 'quire_storage_commits_total{outcome="committed", instance="ill"}', values: 0+90x30 }
      - { series: 'quire_storage_commits_total{outcome="error", instance="ill"}', values: 0+10x30 }
      - { series: 'quire_storage_commits_total{outcome="committed", instance="well"}', values: 0+1000x30 }
      - { series: 'quire_storage_commits_total{outcome="error", instance="well"}', values: 0+1x30 }
      - { series: 'quire_storage_commits_total{outcome="conflict", instance="well"}', values: 0+100x30 }
      - { series: 'quire_storage_commits_total{outcome="not_leader", instance="follower"}', values: 0+10x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireCommitsFail", instance="ill"}', value: 1 }

  - name: commits conflict
    interval: 1m
    input_series:
      - { series: 'quire_storage_commits_total{outcome="committed", instance="ill"}', values: 0+70x30 }
      - { series: 'quire_storage_commits_total{outcome="conflict", instance="ill"}', values: 0+30x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireConflictsMany"}', value: 1 }

  - name: commits are slow
    interval: 1m
    input_series:
      - { series: 'quire_storage_commit_seconds{quantile="0.99", instance="ill"}', values: 1+0x30 }
      - { series: 'quire_storage_commit_seconds_count{instance="ill"}', values: 0+9x30 }
      - { series: 'quire_storage_commit_seconds{quantile="0.99", instance="well"}', values: 0.1+0x30 }
      - { series: 'quire_storage_commit_seconds_count{instance="well"}', values: 0+9x30 }
      - { series: 'quire_storage_commit_seconds{quantile="0.99", instance="idle"}', values: 1+0x30 }
      - { series: 'quire_storage_commit_seconds_count{instance="idle"}', values: 9+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireCommitsSlow", instance="ill"}', value: 1 }

  - name: the disk is slow
    interval: 1m
    input_series:
      - { series: 'quire_storage_fsync_seconds{quantile="0.99", instance="ill"}', values: 0.5+0x30 }
      - { series: 'quire_storage_fsync_seconds_count{instance="ill"}', values: 0+9x30 }
      - { series: 'quire_storage_fsync_seconds{quantile="0.99", instance="well"}', values: 0.01+0x30 }
      - { series: 'quire_storage_fsync_seconds_count{instance="well"}', values: 0+9x30 }
      - { series: 'quire_storage_fsync_seconds{quantile="0.99", instance="idle"}', values: 0.5+0x30 }
      - { series: 'quire_storage_fsync_seconds_count{instance="idle"}', values: 9+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireFsyncSlow", instance="ill"}', value: 1 }

  - name: the object store is slow
    interval: 1m
    input_series:
      - { series: 'quire_objects_request_seconds{quantile="0.99", operation="get", instance="ill"}', values: 9+0x30 }
      - { series: 'quire_objects_request_seconds_count{operation="get", instance="ill"}', values: 0+9x30 }
      - { series: 'quire_objects_request_seconds{quantile="0.99", operation="get", instance="well"}', values: 1+0x30 }
      - { series: 'quire_objects_request_seconds_count{operation="get", instance="well"}', values: 0+9x30 }
      - { series: 'quire_objects_request_seconds{quantile="0.99", operation="get", instance="idle"}', values: 9+0x30 }
      - { series: 'quire_objects_request_seconds_count{operation="get", instance="idle"}', values: 9+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireObjectStoreSlow", instance="ill"}', value: 1 }

  - name: the gauges of a storage node show trouble
    interval: 1m
    input_series:
      - { series: 'quire_storage_disk_free_bytes{instance="ill"}', values: 1000000000+0x30 }
      - { series: 'quire_storage_disk_free_bytes{instance="well"}', values: 10000000000+0x30 }
      - { series: 'quire_archive_lag_seconds{instance="ill"}', values: 90+0x30 }
      - { series: 'quire_archive_lag_seconds{instance="well"}', values: 1+0x30 }
      - { series: 'quire_storage_store_checked{instance="ill"}', values: 0+0x30 }
      - { series: 'quire_storage_store_checked{instance="well"}', values: 1+0x30 }
      - { series: 'quire_storage_forgotten{instance="ill"}', values: 1+0x30 }
      - { series: 'quire_storage_forgotten{instance="well"}', values: 0+0x30 }
      - { series: 'quire_storage_follower_lag_entries{instance="ill"}', values: 20000+0x30 }
      - { series: 'quire_storage_follower_lag_entries{instance="well"}', values: 50+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireDiskNearlyFull", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireArchiveBehind", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireStoreUnchecked", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireForgottenDatabaseRuns", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireFollowerBehind", instance="ill"}', value: 1 }

  - name: large commits wait for long, not for one load
    interval: 1m
    input_series:
      - { series: 'quire_storage_admission_waiting_bytes{instance="ill"}', values: 4000000+0x30 }
      - { series: 'quire_storage_admission_waiting_bytes{instance="well"}', values: 0+0x19 4000000+0x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireLargeCommitsWait", instance="ill"}', value: 1 }

  - name: a reader keeps old data
    interval: 1m
    input_series:
      - { series: 'quire_storage_oldest_hold_seconds{instance="ill"}', values: 21000+60x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireOldDataHeld"}', value: 1 }

  - name: a slot falls behind, and another is lost
    interval: 1m
    input_series:
      - { series: 'quire_storage_slot_hold_seconds{instance="ill"}', values: 21000+60x30 }
      - { series: 'quire_storage_slots{instance="ill", state="behind"}', values: 1+0x30 }
      - { series: 'quire_storage_slots{instance="ill", state="lost"}', values: 0+0x14 1+0x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireSlotBehind"}', value: 1 }
          - { labels: '{alertname="QuireSlotLost"}', value: 1 }

  - name: background work fails
    interval: 1m
    input_series:
      - { series: 'quire_storage_delayed_commits_total{instance="ill"}', values: 0+5x30 }
      - { series: 'quire_storage_delayed_commits_total{instance="well"}', values: 7+0x30 }
      - { series: 'quire_storage_compactions_failed_total{instance="ill"}', values: 0+1x30 }
      - { series: 'quire_storage_compactions_failed_total{instance="well"}', values: 0+0x9 1+0x20 }
      - { series: 'quire_storage_seals_failed_total{instance="ill"}', values: 0+1x30 }
      - { series: 'quire_storage_seals_failed_total{instance="well"}', values: 0+0x19 1+0x10 }
      - { series: 'quire_storage_job_retries_total{instance="ill"}', values: 0+1x30 }
      - { series: 'quire_storage_job_retries_total{instance="well"}', values: 0+0x9 1+0x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireCommitsDelayed", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireCompactionsFail", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireSealsFail", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuirePageServerJobsFail", instance="ill"}', value: 1 }

  - name: pages cannot be read
    interval: 1m
    input_series:
      - { series: 'quire_storage_pages_failed_total{instance="ill"}', values: 0+10x30 }
      - { series: 'quire_storage_pages_failed_total{instance="well"}', values: 0+1x30 }
      - { series: 'quire_storage_pages_total{instance="ill"}', values: 0+100x30 }
      - { series: 'quire_storage_pages_total{instance="well"}', values: 0+1000x30 }
      - { series: 'quire_client_page_requests_failed_total{instance="ill"}', values: 0+10x30 }
      - { series: 'quire_client_page_requests_failed_total{instance="well"}', values: 0+1x30 }
      - { series: 'quire_client_page_requests_total{instance="ill"}', values: 0+100x30 }
      - { series: 'quire_client_page_requests_total{instance="well"}', values: 0+100x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuirePagesFail", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuirePageRequestsFail", instance="ill"}', value: 1 }

  - name: requests to the object store fail
    interval: 1m
    input_series:
      - { series: 'quire_objects_requests_total{outcome="error", instance="ill"}', values: 0+10x30 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="ill"}', values: 0+90x30 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="well"}', values: 0+1x30 }
      - { series: 'quire_objects_requests_total{outcome="not_found", instance="well"}', values: 0+99x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireObjectStoreFails"}', value: 1 }

  - name: the object store is down from minute 10 to 15, which pages once, during the outage
    interval: 1m
    input_series:
      - { series: 'quire_objects_down{instance="leader"}', values: 0+0x10 1+0x4 0+0x24 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="leader"}', values: 0+20x10 200+0x4 220+20x24 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="leader"}', values: 0+0x10 20+20x5 120+0x23 }
      - { series: 'quire_storage_pages_total{instance="leader"}', values: 0+1000x40 }
      - { series: 'quire_storage_pages_failed_total{instance="leader"}', values: 0+0x10 300+300x5 1800+0x23 }
      - { series: 'quire_objects_down{instance="follower-1"}', values: 0+0x10 1+0x4 0+0x24 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="follower-1"}', values: 0+20x10 200+0x4 220+20x24 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="follower-1"}', values: 0+0x10 20+20x5 120+0x23 }
      - { series: 'quire_storage_pages_total{instance="follower-1"}', values: 0+1000x40 }
      - { series: 'quire_storage_pages_failed_total{instance="follower-1"}', values: 0+0x10 300+300x5 1800+0x23 }
      - { series: 'quire_objects_down{instance="follower-2"}', values: 0+0x10 1+0x4 0+0x24 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="follower-2"}', values: 0+20x10 200+0x4 220+20x24 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="follower-2"}', values: 0+0x10 20+20x5 120+0x23 }
      - { series: 'quire_storage_pages_total{instance="follower-2"}', values: 0+1000x40 }
      - { series: 'quire_storage_pages_failed_total{instance="follower-2"}', values: 0+0x10 300+300x5 1800+0x23 }
      - { series: 'quire_objects_down{instance="pages-1"}', values: 0+0x10 1+0x4 0+0x24 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="pages-1"}', values: 0+20x10 200+0x4 220+20x24 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="pages-1"}', values: 0+0x10 20+20x5 120+0x23 }
      - { series: 'quire_storage_pages_total{instance="pages-1"}', values: 0+1000x40 }
      - { series: 'quire_storage_pages_failed_total{instance="pages-1"}', values: 0+0x10 300+300x5 1800+0x23 }
      - { series: 'quire_objects_down{instance="pages-2"}', values: 0+0x10 1+0x4 0+0x24 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="pages-2"}', values: 0+20x10 200+0x4 220+20x24 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="pages-2"}', values: 0+0x10 20+20x5 120+0x23 }
      - { series: 'quire_storage_pages_total{instance="pages-2"}', values: 0+1000x40 }
      - { series: 'quire_storage_pages_failed_total{instance="pages-2"}', values: 0+0x10 300+300x5 1800+0x23 }
      - { series: 'quire_storage_seals_failed_total{instance="leader"}', values: 0+0x10 8+8x5 48+0x23 }
      - { series: 'quire_storage_compactions_failed_total{instance="leader"}', values: 0+0x10 2+2x5 12+0x23 }
      - { series: 'quire_iceberg_failures_total{instance="leader"}', values: 0+0x10 9+9x5 54+0x23 }
      - { series: 'quire_archive_lag_seconds{instance="leader"}', values: 1+0x10 60+60x5 200 1+0x22 }
      - { series: 'quire_storage_commits_total{outcome="committed", instance="leader"}', values: 0+600x40 }
      - { series: 'quire_storage_commits_total{outcome="error", instance="leader"}', values: 0+0x10 60+60x5 360+0x23 }
      - { series: 'quire_storage_commits_total{outcome="not_leader", instance="follower-1"}', values: 0+0x10 60+60x5 360+0x23 }
      - { series: 'quire_client_leader_retries_total{instance="compute"}', values: 0+0x10 300+300x5 1800+0x23 }
      - { series: 'quire_client_page_requests_total{instance="compute"}', values: 0+1000x40 }
      - { series: 'quire_client_page_requests_failed_total{instance="compute"}', values: 0+0x10 300+300x5 1800+0x23 }
    promql_expr_test:
      - expr: &paging count by (alertname, instance) (ALERTS{alertstate="firing", severity="page"})
        eval_time: 10m
        exp_samples: []
      - expr: *paging
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="QuireObjectStoreDown"}', value: 1 }
      - expr: *paging
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="QuireObjectStoreDown"}', value: 1 }
      - expr: *paging
        eval_time: 16m
        exp_samples: []
      - expr: &ever_paged count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing", severity="page"}[1h]))
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="QuireObjectStoreDown"}', value: 1 }

  - name: an outage of under a minute pages nobody, also not afterwards
    interval: 1m
    input_series:
      - { series: 'quire_objects_down{instance="leader"}', values: 0+0x10 1 0+0x28 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="leader"}', values: 0+20x40 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="leader"}', values: 0+0x10 40 80+0x28 }
      - { series: 'quire_storage_pages_total{instance="leader"}', values: 0+1000x40 }
      - { series: 'quire_storage_pages_failed_total{instance="leader"}', values: 0+0x10 300 600+0x28 }
      - { series: 'quire_storage_seals_failed_total{instance="leader"}', values: 0+0x10 8 16+0x28 }
    promql_expr_test:
      - expr: *ever_paged
        eval_time: 40m
        exp_samples: []

  - name: an object store that comes and goes pages once
    interval: 1m
    input_series:
      - { series: 'quire_objects_down{instance="leader"}', values: 0 1 0 1 0 1 0 1 0 1 0 1 0 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="leader"}', values: 0+20x12 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="leader"}', values: 0+20x12 }
      - { series: 'quire_storage_pages_total{instance="leader"}', values: 0+1000x12 }
      - { series: 'quire_storage_pages_failed_total{instance="leader"}', values: 0+300x12 }
      - { series: 'quire_objects_down{instance="follower"}', values: 0 1 0 1 0 1 0 1 0 1 0 1 0 }
      - { series: 'quire_objects_requests_total{outcome="ok", instance="follower"}', values: 0+20x12 }
      - { series: 'quire_objects_requests_total{outcome="error", instance="follower"}', values: 0+20x12 }
      - { series: 'quire_storage_pages_total{instance="follower"}', values: 0+1000x12 }
      - { series: 'quire_storage_pages_failed_total{instance="follower"}', values: 0+300x12 }
      - { series: 'quire_storage_seals_failed_total{instance="leader"}', values: 0+8x12 }
      - { series: 'quire_archive_lag_seconds{instance="leader"}', values: 1+60x12 }
    promql_expr_test:
      - expr: *ever_paged
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="QuireObjectStoreFails"}', value: 1 }

  - name: an archive that stays behind after an outage pages
    interval: 1m
    input_series:
      - { series: 'quire_objects_down{instance="leader"}', values: 0+0x10 1+0x4 0+0x24 }
      - { series: 'quire_archive_lag_seconds{instance="leader"}', values: 1+0x10 60+60x29 }
    promql_expr_test:
      - expr: *paging
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="QuireObjectStoreDown"}', value: 1 }
      - expr: *paging
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireArchiveBehind", instance="leader"}', value: 1 }

  - name: a page server that is cut off from the store hides no fault of the archive
    interval: 1m
    input_series:
      - { series: 'quire_objects_down{instance="pages"}', values: 1+0x30 }
      - { series: 'quire_objects_down{instance="leader"}', values: 0+0x30 }
      - { series: 'quire_archive_lag_seconds{instance="leader"}', values: 1+60x30 }
    promql_expr_test:
      - expr: *paging
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireObjectStoreDown"}', value: 1 }
          - { labels: '{alertname="QuireArchiveBehind", instance="leader"}', value: 1 }

  - name: jobs, refreshes and publications fail, the archive has a gap, and elections repeat
    interval: 1m
    input_series:
      - { series: 'quire_sql_job_runs_total{status="failed", namespace="first-time"}', values: _x85 1+0x5 }
      - { series: 'quire_sql_job_runs_total{status="failed", namespace="again"}', values: 1+0x84 2+0x5 }
      - { series: 'quire_sql_job_runs_total{status="failed", namespace="well"}', values: 1+0x90 }
      - { series: 'quire_sql_job_runs_total{status="succeeded", namespace="well"}', values: 0+1x90 }
      - { series: 'quire_sql_failing_views{namespace="ill"}', values: 1+0x90 }
      - { series: 'quire_sql_failing_views{namespace="well"}', values: 0+0x84 1+0x5 }
      - { series: 'quire_iceberg_failures_total{instance="ill"}', values: 0+9x90 }
      - { series: 'quire_iceberg_failures_total{instance="well"}', values: 0+0x84 1+0x5 }
      - { series: 'quire_archive_gaps_total{instance="first-time"}', values: _x85 1+0x5 }
      - { series: 'quire_archive_gaps_total{instance="well"}', values: 1+0x90 }
      - { series: 'quire_storage_term{namespace="ill"}', values: 1+1x90 }
      - { series: 'quire_storage_term{namespace="well"}', values: 1+0x85 2+1x4 }
    promql_expr_test:
      - expr: *firing
        eval_time: 90m
        exp_samples:
          - { labels: '{alertname="QuireJobsFail", namespace="first-time"}', value: 1 }
          - { labels: '{alertname="QuireJobsFail", namespace="again"}', value: 1 }
          - { labels: '{alertname="QuireViewRefreshesFail", namespace="ill"}', value: 1 }
          - { labels: '{alertname="QuireIcebergPublicationsFail", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireArchiveGap", instance="first-time"}', value: 1 }
          - { labels: '{alertname="QuireElectionsRepeat", namespace="ill"}', value: 1 }
      - expr: *ever_paged
        eval_time: 90m
        exp_samples: []

  - name: only deletes fail
    interval: 1m
    input_series:
      - { series: 'quire_objects_requests_total{operation="delete", outcome="error", instance="ill"}', values: 0+1x130 }
      - { series: 'quire_objects_requests_total{operation="get", outcome="ok", instance="ill"}', values: 0+100x130 }
      - { series: 'quire_objects_requests_total{operation="delete", outcome="error", instance="well"}', values: 0+1x130 }
      - { series: 'quire_objects_requests_total{operation="delete", outcome="ok", instance="well"}', values: 0+100x130 }
    promql_expr_test:
      - expr: *firing
        eval_time: 130m
        exp_samples:
          - { labels: '{alertname="QuireObjectDeletesFail", instance="ill"}', value: 1 }

  - name: certificates expire; the time of a test begins at 0
    interval: 1m
    input_series:
      - { series: 'quire_node_certificate_expires_seconds{instance="day"}', values: 86400+0x30 }
      - { series: 'quire_node_certificate_expires_seconds{instance="week"}', values: 604800+0x30 }
      - { series: 'quire_node_certificate_expires_seconds{instance="well"}', values: 31536000+0x30 }
      - { series: 'quire_tls_certificate_expires_seconds{instance="ill"}', values: 604800+0x30 }
      - { series: 'quire_tls_certificate_expires_seconds{instance="well"}', values: 31536000+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireNodeCertificateExpires", instance="day"}', value: 1 }
          - { labels: '{alertname="QuireNodeCertificateExpiresSoon", instance="day"}', value: 1 }
          - { labels: '{alertname="QuireNodeCertificateExpiresSoon", instance="week"}', value: 1 }
          - { labels: '{alertname="QuirePostgresCertificateExpiresSoon", instance="ill"}', value: 1 }

  - name: a stored page is damaged
    interval: 1m
    input_series:
      - { series: 'quire_storage_page_checksum_failures_total{instance="first-time"}', values: _x25 1+0x5 }
      - { series: 'quire_storage_page_checksum_failures_total{instance="again"}', values: 1+0x24 2+0x5 }
      - { series: 'quire_storage_page_checksum_failures_total{instance="well"}', values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireStoredPageDamaged", instance="first-time"}', value: 1 }
          - { labels: '{alertname="QuireStoredPageDamaged", instance="again"}', value: 1 }

  - name: a page is damaged on its way
    interval: 1m
    input_series:
      - { series: 'quire_client_page_checksum_failures_total{instance="first-time"}', values: _x25 1+0x5 }
      - { series: 'quire_client_page_checksum_failures_total{instance="again"}', values: 1+0x24 2+0x5 }
      - { series: 'quire_client_page_checksum_failures_total{instance="well"}', values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireSentPageDamaged", instance="first-time"}', value: 1 }
          - { labels: '{alertname="QuireSentPageDamaged", instance="again"}', value: 1 }

  - name: a cached page is damaged
    interval: 1m
    input_series:
      - { series: 'quire_cache_corrupt_pages_total{instance="first-time"}', values: _x25 1+0x5 }
      - { series: 'quire_cache_corrupt_pages_total{instance="again"}', values: 1+0x24 2+0x5 }
      - { series: 'quire_cache_corrupt_pages_total{instance="well"}', values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireCachedPageDamaged", instance="first-time"}', value: 1 }
          - { labels: '{alertname="QuireCachedPageDamaged", instance="again"}', value: 1 }

  - name: transactions lose their locks
    interval: 1m
    input_series:
      - { series: 'quire_client_lost_locks_total{instance="first-time"}', values: _x25 1+0x5 }
      - { series: 'quire_client_lost_locks_total{instance="again"}', values: 1+0x24 2+0x5 }
      - { series: 'quire_client_lost_locks_total{instance="well"}', values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireLocksLost", instance="first-time"}', value: 1 }
          - { labels: '{alertname="QuireLocksLost", instance="again"}', value: 1 }

  - name: a holder of locks does not answer
    interval: 1m
    input_series:
      - { series: 'quire_storage_silent_lock_holders_total{instance="first-time"}', values: _x25 1+0x5 }
      - { series: 'quire_storage_silent_lock_holders_total{instance="again"}', values: 1+0x24 2+0x5 }
      - { series: 'quire_storage_silent_lock_holders_total{instance="well"}', values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireLockHolderSilent", instance="first-time"}', value: 1 }
          - { labels: '{alertname="QuireLockHolderSilent", instance="again"}', value: 1 }

  - name: without a proxy, compute nodes must answer
    interval: 1m
    input_series:
      - { series: 'up{job="quire-compute", instance="first"}', values: 0+0x30 }
      - { series: 'up{job="quire-compute", instance="second"}', values: 1+0x19 0+0x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="QuireComputeNodeDown", instance="first"}', value: 1 }
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireComputeNodeDown", instance="first"}', value: 1 }
          - { labels: '{alertname="QuireComputeNodeDown", instance="second"}', value: 1 }
          - { labels: '{alertname="QuireComputeAllDown"}', value: 1 }

  - name: compute sleeps behind a proxy, is woken within three minutes, and sleeps again
    interval: 1m
    input_series:
      - { series: 'up{job="quire-proxy", instance="proxy"}', values: 1+0x30 }
      - { series: 'up{job="quire-compute", instance="asleep"}', values: 0+0x12 1+0x6 0+0x10 }
      - { series: 'quire_proxy_waiting_sessions{instance="proxy"}', values: 0+0x9 5+0x2 0+0x17 }
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 13m
        exp_samples: []
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples: []

  - name: a compute node that is always on must answer behind a proxy
    interval: 1m
    input_series:
      - { series: 'up{job="quire-proxy", instance="proxy"}', values: 1+0x30 }
      - { series: 'up{job="quire-compute", always_on="true", instance="ill"}', values: 0+0x30 }
      - { series: 'up{job="quire-compute", instance="asleep"}', values: 0+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireComputeNodeDown", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireComputeAllDown"}', value: 1 }

  - name: a group does not wake, and its client retries
    interval: 1m
    input_series:
      - { series: 'quire_proxy_waiting_sessions{instance="proxy"}', values: 1 1 0 1 1 0 1 1 0 1 1 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="QuireSessionsWaitForCompute"}', value: 1 }

  - name: proxies stop one after the other
    interval: 1m
    input_series:
      - { series: 'up{job="quire-proxy", instance="first"}', values: 0+0x30 }
      - { series: 'up{job="quire-proxy", instance="second"}', values: 1+0x19 0+0x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="QuireProxyDown", instance="first"}', value: 1 }
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireProxyDown", instance="first"}', value: 1 }
          - { labels: '{alertname="QuireProxyDown", instance="second"}', value: 1 }
          - { labels: '{alertname="QuireProxiesAllDown"}', value: 1 }

  - name: a compute node dies under sessions
    interval: 1m
    input_series:
      - { series: 'quire_proxy_lost_sessions_total{instance="ill"}', values: 0+0x24 3+0x5 }
      - { series: 'quire_proxy_lost_sessions_total{instance="well"}', values: 3+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireProxyLostSessions", instance="ill"}', value: 1 }

  - name: connections near the limit of their own node
    interval: 1m
    input_series:
      - { series: 'quire_pg_connections{job="quire-compute", instance="ill"}', values: 95+0x30 }
      - { series: 'quire_pg_connections_max{job="quire-compute", instance="ill"}', values: 100+0x30 }
      - { series: 'quire_pg_connections{job="quire-compute", instance="well"}', values: 800+0x30 }
      - { series: 'quire_pg_connections_max{job="quire-compute", instance="well"}', values: 1000+0x30 }
      - { series: 'quire_pg_connections{job="quire-compute", instance="older"}', values: 460+0x30 }
      - { series: 'quire_pg_connections{job="quire-proxy", instance="older-proxy"}', values: 460+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireConnectionsNearLimit", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireConnectionsNearLimit", instance="older"}', value: 1 }

  - name: queries queue, and the leader is not found
    interval: 1m
    input_series:
      - { series: 'quire_sql_queries_queued{instance="ill"}', values: 2+0x30 }
      - { series: 'quire_sql_queries_queued{instance="well"}', values: 0+0x19 9+0x10 }
      - { series: 'quire_client_leader_retries_total{instance="ill"}', values: 0+120x30 }
      - { series: 'quire_client_leader_retries_total{instance="well"}', values: 0+1x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireQueriesQueued", instance="ill"}', value: 1 }
          - { labels: '{alertname="QuireLeaderNotFound", instance="ill"}', value: 1 }

  - name: waits for row locks are long
    interval: 1m
    input_series:
      - { series: 'quire_sql_lock_wait_seconds{quantile="0.99", lock="row", instance="ill"}', values: 30+0x30 }
      - { series: 'quire_sql_lock_wait_seconds_count{lock="row", instance="ill"}', values: 0+9x30 }
      - { series: 'quire_sql_lock_wait_seconds{quantile="0.99", lock="row", instance="well"}', values: 1+0x30 }
      - { series: 'quire_sql_lock_wait_seconds_count{lock="row", instance="well"}', values: 0+9x30 }
      - { series: 'quire_sql_lock_wait_seconds{quantile="0.99", lock="row", instance="idle"}', values: 30+0x30 }
      - { series: 'quire_sql_lock_wait_seconds_count{lock="row", instance="idle"}', values: 9+0x30 }
      - { series: 'quire_sql_lock_wait_seconds{quantile="0.99", lock="advisory", instance="well"}', values: 600+0x30 }
      - { series: 'quire_sql_lock_wait_seconds_count{lock="advisory", instance="well"}', values: 0+9x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireLockWaitsLong", instance="ill"}', value: 1 }

  - name: page servers stop, and count as no voters
    interval: 1m
    input_series:
      - { series: 'up{job="quire-storage", instance="well"}', values: 1+0x30 }
      - { series: 'up{job="quire-pages", instance="ill"}', values: 0+0x30 }
      - { series: 'up{job="quire-pages", instance="restarted"}', values: 1+0x27 0+0x2 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuirePageServerDown", instance="ill"}', value: 1 }

  - name: a standby is behind by more than its delay, and a healthy one raises nothing
    interval: 1m
    input_series:
      - { series: 'quire_standby_lag_seconds{namespace="ill", instance="leader"}', values: 3600+60x30 }
      - { series: 'quire_standby_apply_delay_seconds{namespace="ill", instance="leader"}', values: 3600+0x30 }
      - { series: 'quire_standby_lag_seconds{namespace="well", instance="leader"}', values: 28808+0x30 }
      - { series: 'quire_standby_apply_delay_seconds{namespace="well", instance="leader"}', values: 28800+0x30 }
      - { series: 'quire_storage_oldest_hold_seconds{namespace="well", instance="leader"}', values: 28809+0x30 }
      - { series: 'quire_storage_slot_hold_seconds{namespace="well", instance="follower"}', values: 28810+0x30 }
      - { series: 'quire_storage_slots{namespace="well", instance="follower", state="lost"}', values: 1+0x30 }
      - { series: 'quire_standby_lag_seconds{namespace="new", instance="leader"}', values: 5+0x30 }
      - { series: 'quire_storage_applied_lsn{namespace="new", instance="leader"}', values: 0+0x30 }
      - { series: 'quire_client_leader_retries_total{namespace="new", instance="compute"}', values: 0+600x30 }
      - { series: 'quire_standby_lag_seconds{namespace="unarchived", instance="leader"}', values: 5+0x30 }
      - { series: 'quire_archive_lag_seconds{namespace="unarchived", instance="leader"}', values: 600+0x30 }
      - { series: 'quire_standby_lag_seconds{namespace="primary", instance="leader"}', values: 0+0x30 }
      - { series: 'quire_standby_apply_delay_seconds{namespace="primary", instance="leader"}', values: 0+0x30 }
      - { series: 'quire_storage_slots{namespace="primary", instance="leader", state="lost"}', values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="QuireArchiveBehind", namespace="unarchived", instance="leader"}', value: 1 }
          - { labels: '{alertname="QuireSlotLost", namespace="primary"}', value: 1 }
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="QuireStandbyBehind", namespace="ill"}', value: 1 }
          - { labels: '{alertname="QuireArchiveBehind", namespace="unarchived", instance="leader"}', value: 1 }
          - { labels: '{alertname="QuireSlotLost", namespace="primary"}', value: 1 }
