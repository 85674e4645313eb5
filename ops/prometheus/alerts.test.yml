# Run by `promtool test rules`: checks when each alert fires, and that none fires for a healthy server.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy server
    interval: 1m
    input_series:
      - &up { series: 'up{job="holdfast",instance="a"}', values: '1x30' }
      - { series: 'holdfast_store_available{instance="a"}', values: '1x30' }
      - { series: 'holdfast_intents_available{instance="a"}', values: '1x30' }
      - { series: 'holdfast_store_call_seconds_bucket{instance="a",le="0.01"}', values: '0+600x30' }
      - { series: 'holdfast_store_call_seconds_bucket{instance="a",le="+Inf"}', values: '0+600x30' }
      - { series: 'holdfast_quorum{instance="a"}', values: '2x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-1",state="admitted"}', values: '1x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-1",state="unavailable"}', values: '0x30' }
      - { series: 'holdfast_node_clock_offset_seconds{instance="a",node="redis-1"}', values: '0.002x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-2",state="admitted"}', values: '1x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-2",state="unavailable"}', values: '0x30' }
      - { series: 'holdfast_node_clock_offset_seconds{instance="a",node="redis-2"}', values: '0.002x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-3",state="admitted"}', values: '1x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-3",state="unavailable"}', values: '0x30' }
      - { series: 'holdfast_node_clock_offset_seconds{instance="a",node="redis-3"}', values: '0.002x30' }
      - { series: 'holdfast_acquires_total{instance="a",outcome="granted"}', values: '0+600x30' }
      - { series: 'holdfast_acquires_total{instance="a",outcome="wait_expired"}', values: '0+3x30' }
      - { series: 'holdfast_wait_problems_total{instance="a",problem="timed_out"}', values: '0+3x30' }
      - { series: 'holdfast_acquires_total{instance="a",outcome="failed"}', values: '0x30' }
      - { series: 'holdfast_acquire_wait_seconds_bucket{instance="a",outcome="granted",le="0.1"}', values: '0+600x30' }
      - { series: 'holdfast_acquire_wait_seconds_bucket{instance="a",outcome="granted",le="+Inf"}', values: '0+600x30' }
      - { series: 'holdfast_leases_long_held{instance="a"}', values: '0x30' }
      - { series: 'holdfast_leases_ended_total{instance="a",end="released"}', values: '0+600x30' }
      - { series: 'holdfast_leases_ended_total{instance="a",end="expired"}', values: '3x30' }
      - { series: 'holdfast_deadlocks_suspected_total{instance="a"}', values: '1x30' }
      - { series: 'holdfast_failures_total{instance="a",reason="DEADLOCK"}', values: '2x30' }
      - { series: 'holdfast_failures_total{instance="a",reason="LIMIT_REACHED"}', values: '5x30' }
      - { series: 'holdfast_sessions{instance="a",state="attached"}', values: '700x30' }
      - { series: 'holdfast_sessions_limit{instance="a"}', values: '1000x30' }
      - { series: 'holdfast_event_loop_lag_seconds{instance="a",rank="longest"}', values: '0.02x30' }
      - { series: 'holdfast_certificate_expiry_timestamp_seconds{instance="a"}', values: '2592000x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: a single node does not put the quorum at risk
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_quorum{instance="a"}', values: '1x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-1",state="admitted"}', values: '1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: a server that is gone
    interval: 1m
    input_series:
      - { series: 'up{job="holdfast",instance="a"}', values: '1x3 0x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastDown"}', value: 1 }

  - name: a store that does not answer
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_store_available{instance="a"}', values: '1x3 0x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastStoreAway"}', value: 1 }

  - name: a lasting rush of new calls, after a short one
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_queue_delay_seconds{instance="a",queue="acquire"}', values: '0 5 0x5 3x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="HoldfastOverloaded"}', value: 1 }

  - name: two writable PostgreSQL primaries
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_postgres_split_brain{instance="a"}', values: '0x3 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastPostgresSplitBrain"}', value: 1 }

  - name: a server that does not hear the others
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_peer_messages_available{instance="a"}', values: '1x3 0x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastPeerMessagesLost"}', value: 1 }

  - name: servers with different databases for their records, until they agree
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_intents_apart{instance="a"}', values: '0x3 1x6 0x20' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="HoldfastRecordsApart"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []

  - name: records that fail alone, and then with the store
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_intents_available{instance="a"}', values: '1x3 0x30' }
      - { series: 'holdfast_store_available{instance="a"}', values: '1x10 0x20' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="HoldfastRecordsUnavailable"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="HoldfastStoreAway"}', value: 1 }

  - name: a store that takes a second
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_store_call_seconds_bucket{instance="a",le="0.5"}', values: '0x30' }
      - { series: 'holdfast_store_call_seconds_bucket{instance="a",le="1"}', values: '0+60x30' }
      - { series: 'holdfast_store_call_seconds_bucket{instance="a",le="+Inf"}', values: '0+60x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastStoreSlow"}', value: 1 }

  - name: one of three nodes unavailable
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_quorum{instance="a"}', values: '2x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-1",state="admitted"}', values: '1x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-2",state="admitted"}', values: '1x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-3",state="admitted"}', values: '1x3 0x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-3",state="unavailable"}', values: '0x3 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastNodeAway"}', value: 1 }
          - { labels: '{alertname="HoldfastQuorumAtRisk"}', value: 1 }

  - name: two of three nodes full
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_quorum{instance="a"}', values: '2x30' }
      - { series: 'holdfast_store_available{instance="a"}', values: '0x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-1",state="admitted"}', values: '1x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-2",state="admitted"}', values: '0x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-2",state="full"}', values: '1x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-3",state="admitted"}', values: '0x30' }
      - { series: 'holdfast_node_state{instance="a",node="redis-3",state="full"}', values: '1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastNodeAway"}', value: 2 }
          - { labels: '{alertname="HoldfastStoreAway"}', value: 1 }

  - name: a node that was wiped
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_node_state{instance="a",node="redis-3",state="quarantined"}', values: '0x3 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastNodeQuarantined"}', value: 1 }

  - name: a clock offset
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_node_clock_offset_seconds{instance="a",node="redis-3"}', values: '0x3 -4x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastClockOffset"}', value: 1 }

  - name: requests that fail
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_acquires_total{instance="a",outcome="granted"}', values: '0+95x30' }
      - { series: 'holdfast_acquires_total{instance="a",outcome="failed"}', values: '0+5x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastAcquiresFail"}', value: 1 }

  - name: waits that time out
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_acquires_total{instance="a",outcome="granted"}', values: '0+90x30' }
      - { series: 'holdfast_acquires_total{instance="a",outcome="wait_expired"}', values: '0+10x30' }
      - { series: 'holdfast_wait_problems_total{instance="a",problem="timed_out"}', values: '0+10x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastWaitsTooLong"}', value: 1 }

  - name: long waits, and callers that give up
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_acquires_total{instance="a",outcome="granted"}', values: '0+96x30' }
      - { series: 'holdfast_acquires_total{instance="a",outcome="cancelled"}', values: '0+4x30' }
      - { series: 'holdfast_wait_problems_total{instance="a",problem="slow"}', values: '0+4x30' }
      - { series: 'holdfast_wait_problems_total{instance="a",problem="gave_up"}', values: '0+4x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastWaitsTooLong"}', value: 1 }

  - name: groups that time out or wait long, beside healthy ones
    interval: 1m
    input_series:
      - *up
      # Neither server alone has more than three timeouts in five minutes.
      - series: 'holdfast_group_wait_problems_total{job="holdfast",instance="a",group="default/billing",problem="timed_out"}'
        values: '0+0.5x30'
      - series: 'holdfast_group_wait_problems_total{job="holdfast",instance="b",group="default/billing",problem="timed_out"}'
        values: '0+0.5x30'
      - series: 'holdfast_group_acquires_total{job="holdfast",instance="a",group="default/billing",outcome="granted"}'
        values: '0+5x30'
      - series: 'holdfast_group_wait_problems_total{job="holdfast",instance="a",group="default/reports/*",problem="gave_up"}'
        values: '0+4x30'
      - series: 'holdfast_group_acquires_total{job="holdfast",instance="a",group="default/reports/*",outcome="cancelled"}'
        values: '0+4x30'
      # A busy group with a small share of timeouts, a group with a rare slow grant, and the rest.
      - series: 'holdfast_group_wait_problems_total{job="holdfast",instance="a",group="default/orders/*",problem="timed_out"}'
        values: '0+10x30'
      - series: 'holdfast_group_acquires_total{job="holdfast",instance="a",group="default/orders/*",outcome="granted"}'
        values: '0+1000x30'
      - series: 'holdfast_group_wait_problems_total{job="holdfast",instance="a",group="default/export",problem="slow"}'
        values: '0+0.2x30'
      - series: 'holdfast_group_acquires_total{job="holdfast",instance="a",group="default/export",outcome="granted"}'
        values: '0+0.2x30'
      - series: 'holdfast_group_wait_problems_total{job="holdfast",instance="a",group="other",problem="timed_out"}'
        values: '0+10x30'
      - series: 'holdfast_group_acquires_total{job="holdfast",instance="a",group="other",outcome="granted"}'
        values: '0+10x30'
    alert_rule_test:
      - alertname: HoldfastGroupWaitsTooLong
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: holdfast, group: default/billing }
            exp_annotations:
              summary: Requests for default/billing wait too long or time out
              runbook_url: docs/operations/runbook.md#holdfastgroupwaitstoolong
          - exp_labels: { severity: warning, job: holdfast, group: default/reports/* }
            exp_annotations:
              summary: Requests for default/reports/* wait too long or time out
              runbook_url: docs/operations/runbook.md#holdfastgroupwaitstoolong

  - name: two failed jobs through a restart of the servers, until one is rerun
    interval: 1m
    input_series:
      - *up
      - series: 'holdfast_jobs_in_trouble{job="holdfast",instance="a",state="failed",job_namespace="shop",job_name="billing"}'
        values: '1x5 stale _ 1x4 stale'
      - series: 'holdfast_jobs_in_trouble{job="holdfast",instance="a",state="failed",job_namespace="shop",job_name="mail"}'
        values: '1x5 stale _ 1x12'
      - { series: 'holdfast_jobs_in_trouble{job="holdfast",instance="a",state="failed"}', values: '0x5 stale _ 0x12' }
    promql_expr_test:
      - expr: sum by (alertname, job_name) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="HoldfastJobFailed",job_name="billing"}', value: 10 }
          - { labels: '{alertname="HoldfastJobFailed",job_name="mail"}', value: 13 }
    alert_rule_test:
      - alertname: HoldfastJobFailed
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: holdfast, job_namespace: shop, job_name: mail }
            exp_annotations:
              summary: >-
                The job mail in the namespace shop has failed: see holdfast jobs.
                Rerun its tick with holdfast tick NAME --rerun TIME, or if it was removed, run holdfast jobs NAME --retire
              runbook_url: docs/operations/runbook.md#holdfastjobfailed

  - name: jobs off schedule at two replicas, with and without a name, until they are retired
    interval: 1m
    input_series:
      - series: 'holdfast_jobs_in_trouble{job="holdfast",instance="a",state="overdue",job_namespace="shop",job_name="billing"}'
        values: '1x10 stale'
      - series: 'holdfast_jobs_in_trouble{job="holdfast",instance="b",state="overdue",job_namespace="shop",job_name="billing"}'
        values: '_ 1x10 stale'
      - { series: 'holdfast_jobs_in_trouble{job="holdfast",instance="a",state="overdue"}', values: '0x20' }
      - { series: 'holdfast_jobs_in_trouble{job="holdfast",instance="a",state="hung"}', values: '2x10 0x10' }
    alert_rule_test:
      - alertname: HoldfastJobOffSchedule
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: holdfast, state: overdue, job_namespace: shop, job_name: billing }
            exp_annotations:
              summary: >-
                The job billing in the namespace shop is overdue: see holdfast jobs.
                If it was removed, run holdfast jobs NAME --retire
              runbook_url: docs/operations/runbook.md#holdfastjoboffschedule
          - exp_labels: { severity: warning, job: holdfast, state: hung }
            exp_annotations:
              summary: >-
                A job that the metrics do not name is hung: see holdfast jobs.
                If it was removed, run holdfast jobs NAME --retire
              runbook_url: docs/operations/runbook.md#holdfastjoboffschedule
      - { alertname: HoldfastJobOffSchedule, eval_time: 12m, exp_alerts: [] }

  - name: through an outage, a job that catches up raises no alert, and a dead one raises only one
    interval: 1m
    input_series:
      - { series: 'holdfast_jobs_in_trouble{job="recovers",state="overdue"}', values: '0x5 stale _x9 1 1 1 0x12' }
      - { series: 'holdfast_jobs_in_trouble{job="dead",state="overdue"}', values: '1x5 stale _x9 1x15' }
      - { series: 'holdfast_jobs_in_trouble{job="downgraded",state="overdue"}', values: '1x5 stale' }
      # These servers can read the records throughout, but no tick can run for 20 minutes.
      - { series: 'holdfast_jobs_in_trouble{job="no-store",instance="a",state="overdue"}', values: '0x9 1x17 0x2' }
      - { series: 'holdfast_store_available{job="no-store",instance="a"}', values: '1x4 0x19 1x5' }
      - { series: 'holdfast_jobs_in_trouble{job="no-writes",instance="b",state="overdue"}', values: '0x9 1x17 0x2' }
      - { series: 'holdfast_intents_available{job="no-writes",instance="b"}', values: '1x4 0x19 1x5' }
      - { series: 'holdfast_jobs_in_trouble{job="dead-without-store",instance="c",state="overdue"}', values: '1x30' }
      - { series: 'holdfast_store_available{job="dead-without-store",instance="c"}', values: '1x4 0x19 1x5' }
    promql_expr_test:
      - expr: sum by (job) (count_over_time(ALERTS{alertname="HoldfastJobOffSchedule",alertstate="firing"}[1h]))
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dead"}', value: 28 }
          - { labels: '{job="dead-without-store"}', value: 28 }
          - { labels: '{job="downgraded"}', value: 28 }
      - expr: ALERTS{job="downgraded"}
        eval_time: 70m
        exp_samples: []

  - name: a lease held for too long
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_leases_long_held{instance="a"}', values: '0x3 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastLongHeld"}', value: 1 }

  - name: a lease that was lost
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_leases_ended_total{instance="a",end="expired"}', values: '0x7 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastLeasesLost"}', value: 1 }

  - name: a deadlock that was refused
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_failures_total{instance="a",reason="DEADLOCK"}', values: '0x7 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastDeadlocks"}', value: 1 }

  - name: a deadlock that is suspected
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_deadlocks_suspected_total{instance="a"}', values: '0x7 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastDeadlocks"}', value: 1 }

  - name: many sessions
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_sessions{instance="a",state="attached"}', values: '850x30' }
      - { series: 'holdfast_sessions{instance="a",state="detached"}', values: '10x30' }
      - { series: 'holdfast_sessions_limit{instance="a"}', values: '1000x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastLimitNear"}', value: 1 }

  - name: clients refused for a limit
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_failures_total{instance="a",reason="LIMIT_REACHED"}', values: '0x7 2x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastLimitNear"}', value: 1 }

  - name: a client that stays locked out, after a burst of refusals and a few stray ones
    interval: 1m
    input_series:
      - { series: 'holdfast_failures_total{instance="a",reason="UNAUTHENTICATED"}', values: '0 500+1x19 521+2x20' }
      - { series: 'holdfast_failures_total{instance="b",reason="NOT_PERMITTED"}', values: '0x20 1+1x20' }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing",alertname="HoldfastAccessDenied"}[30m])
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing",alertname="HoldfastAccessDenied"})
        eval_time: 33m
        exp_samples:
          - { labels: '{alertname="HoldfastAccessDenied"}', value: 1 }

  - name: a server that stalls
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_event_loop_lag_seconds{instance="a",rank="longest"}', values: '0x3 1.5x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastStalls"}', value: 1 }

  - name: a certificate that expires in a day, with the text of the alert
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_certificate_expiry_timestamp_seconds{instance="a"}', values: '87000x30' }
    alert_rule_test:
      - alertname: HoldfastCertificateExpires
        eval_time: 10m
        exp_alerts:
          - exp_labels: { instance: a, severity: critical }
            exp_annotations:
              summary: The certificate of a expires in 1d 0h 0m 0s
              runbook_url: docs/operations/runbook.md#holdfastcertificateexpires

  - name: a 24-hour certificate with 8 hours left, leases that move, and standby leaders that take over
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_certificate_expiry_timestamp_seconds{instance="a"}', values: '29400x30' }
      - { series: 'holdfast_certificate_lifetime_seconds{instance="a"}', values: '86400x30' }
      - { series: 'holdfast_leases_ended_total{instance="a",end="moved"}', values: '0+50x30' }
      - { series: 'holdfast_acquire_wait_seconds_bucket{instance="a",outcome="granted",le="30"}', values: '0x30' }
      - { series: 'holdfast_acquire_wait_seconds_bucket{instance="a",outcome="granted",le="300"}', values: '0x30' }
      - { series: 'holdfast_acquire_wait_seconds_bucket{instance="a",outcome="granted",le="+Inf"}', values: '0 0 1 1 1 2 2 2 3x20' }
      - { series: 'holdfast_reload_failed{instance="a",flag="--tokens"}', values: '0x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: a 24-hour certificate with 2 hours left
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_certificate_expiry_timestamp_seconds{instance="a"}', values: '7800x30' }
      - { series: 'holdfast_certificate_lifetime_seconds{instance="a"}', values: '86400x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastCertificateExpires"}', value: 1 }

  - name: a token file that fails to reload
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_reload_failed{instance="a",flag="--tokens"}', values: '0x3 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastReloadFailed"}', value: 1 }

  - name: all targets vanish
    interval: 1m
    input_series:
      - { series: 'up{job="holdfast",instance="a"}', values: '1x3 stale' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastDown"}', value: 1 }

  - name: a failover that loses commits
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_postgres_commit_losses_total{instance="a"}', values: '0x3 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastPostgresCommitsLost"}', value: 1 }

  - name: one of three servers has another store
    interval: 1m
    input_series:
      - *up
      - { series: 'up{job="holdfast",instance="b"}', values: '1x30' }
      - { series: 'up{job="holdfast",instance="c"}', values: '1x30' }
      - { series: 'holdfast_servers_known{instance="a"}', values: '2x30' }
      - { series: 'holdfast_servers_known{instance="b"}', values: '2x30' }
      - { series: 'holdfast_servers_known{instance="c"}', values: '1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastSeparateServices"}', value: 3 }

  - name: servers that know each other, beside another job
    interval: 1m
    input_series:
      - *up
      - { series: 'up{job="holdfast",instance="b"}', values: '1x30' }
      - { series: 'up{job="staging",instance="c"}', values: '1x30' }
      - { series: 'holdfast_servers_known{instance="a"}', values: '2x30' }
      - { series: 'holdfast_servers_known{instance="b"}', values: '2x30' }
      - { series: 'holdfast_servers_known{instance="c"}', values: '1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: a server without its store is no separate service
    interval: 1m
    input_series:
      - *up
      - { series: 'up{job="holdfast",instance="b"}', values: '1x30' }
      - { series: 'holdfast_servers_known{instance="a"}', values: '1x30' }
      - { series: 'holdfast_servers_known{instance="b"}', values: '1x30' }
      - { series: 'holdfast_store_available{instance="b"}', values: '0x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastStoreAway"}', value: 1 }

  - name: a key with an unknown outcome
    interval: 1m
    input_series:
      - *up
      - { series: 'holdfast_intents_blocked{instance="a"}', values: '0x3 1x30' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastOutcomeUnknown"}', value: 1 }
