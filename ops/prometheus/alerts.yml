# Critical alerts should page; warnings can wait for working hours.
# Each alert has a section in docs/operations/runbook.md.
# `job="holdfast"` is the name under which Prometheus scrapes the servers.
# Scrape and evaluate every 15 s. With Prometheus's default of a minute, a failover can pass without an alert.
#
# Four alerts on rates have three conditions in place of `for`: the rate over five minutes is too high, it has been so
# for five minutes, and the alert is already firing or the last two minutes were bad too. With `for`, a short fault
# would page after its end. With only a short window, a sparse fault would never page.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastDown
        # Service discovery removes dead targets, and their `up` series with them.
        expr: up{job="holdfast"} == 0 or absent(up{job="holdfast"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.instance }}{{ . }} does not answer{{ else }}No Holdfast server is left{{ end }}"
          runbook_url: docs/operations/runbook.md#holdfastdown

      - alert: HoldfastStoreAway
        expr: holdfast_store_available == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.instance }} is unavailable or paused: nothing is granted"
          runbook_url: docs/operations/runbook.md#holdfaststoreaway

      - alert: HoldfastRecordsUnavailable
        # One database can hold both the leases and the records, and its outage should page only once.
        expr: holdfast_intents_available == 0 unless on (instance) holdfast_store_available == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot write idempotency records: once and jobs with catchUp fail"
          runbook_url: docs/operations/runbook.md#holdfastrecordsunavailable

      - alert: HoldfastRecordsApart
        expr: holdfast_intents_apart == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} keeps idempotency records in another database than a peer: work can run twice"
          runbook_url: docs/operations/runbook.md#holdfastrecordsapart

      - alert: HoldfastSeparateServices
        # Servers without a store or without messaging have their own alerts, and are left out on both sides.
        expr: |
          (
            holdfast_servers_known and on (instance) up{job="holdfast"}
            unless on (instance) (holdfast_store_available == 0 or holdfast_peer_messages_available == 0)
          )
          < scalar(count(
            up{job="holdfast"} == 1
            unless on (instance) (holdfast_store_available == 0 or holdfast_peer_messages_available == 0)
          ))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows only {{ $value }} of the scraped servers: a lock may have two holders"
          runbook_url: docs/operations/runbook.md#holdfastseparateservices

      - alert: HoldfastPostgresSplitBrain
        expr: holdfast_postgres_split_brain == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} sees several writable PostgreSQL primaries"
          runbook_url: docs/operations/runbook.md#holdfastpostgressplitbrain

      - alert: HoldfastPostgresCommitsLost
        expr: increase(holdfast_postgres_commit_losses_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "The database has lost commits of {{ $labels.instance }}, despite --postgres-lossless-failover"
          runbook_url: docs/operations/runbook.md#holdfastpostgrescommitslost

      - alert: HoldfastPeerMessagesLost
        expr: holdfast_peer_messages_available == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not hear other servers: deadlocks across servers go undetected"
          runbook_url: docs/operations/runbook.md#holdfastpeermessageslost

      - alert: HoldfastStoreSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(holdfast_store_call_seconds_bucket[5m]))) > 0.5
          and count_over_time((
            histogram_quantile(0.99, sum by (instance, le) (rate(holdfast_store_call_seconds_bucket[5m]))) > 0.5
          )[5m:30s]) >= 10
          and on (instance) (
            histogram_quantile(0.99, sum by (instance, le) (rate(holdfast_store_call_seconds_bucket[2m]))) > 0.5
            or ALERTS{alertname="HoldfastStoreSlow",alertstate="firing"}
          )
        labels: { severity: warning }
        annotations:
          summary: "The store of {{ $labels.instance }} takes {{ $value | humanizeDuration }} to answer"
          runbook_url: docs/operations/runbook.md#holdfaststoreslow

      - alert: HoldfastQuorumAtRisk
        # With fewer votes, HoldfastStoreAway fires instead.
        expr: |
          sum by (instance) (holdfast_node_state{state="admitted"}) == on (instance) holdfast_quorum
          and on (instance) count by (instance) (holdfast_node_state{state="admitted"}) > 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} nodes vote for {{ $labels.instance }}: if one more fails, nothing is granted"
          runbook_url: docs/operations/runbook.md#holdfastquorumatrisk

      - alert: HoldfastNodeAway
        expr: holdfast_node_state{state=~"unavailable|full"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use {{ $labels.node }}, which is {{ $labels.state }}"
          runbook_url: docs/operations/runbook.md#holdfastnodeaway

      - alert: HoldfastNodeQuarantined
        expr: holdfast_node_state{state="quarantined"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is quarantined after possible data loss"
          runbook_url: docs/operations/runbook.md#holdfastnodequarantined

      - alert: HoldfastClockOffset
        expr: abs(holdfast_node_clock_offset_seconds) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.node }} is off by {{ $value | humanizeDuration }}"
          runbook_url: docs/operations/runbook.md#holdfastclockoffset

      - alert: HoldfastAcquiresFail
        expr: |
          sum by (instance) (rate(holdfast_acquires_total{outcome="failed"}[5m]))
          / sum by (instance) (rate(holdfast_acquires_total[5m])) > 0.01
          and count_over_time((
            sum by (instance) (rate(holdfast_acquires_total{outcome="failed"}[5m]))
            / sum by (instance) (rate(holdfast_acquires_total[5m])) > 0.01
          )[5m:30s]) >= 10
          and on (instance) (
            sum by (instance) (rate(holdfast_acquires_total{outcome="failed"}[2m]))
            / sum by (instance) (rate(holdfast_acquires_total[2m])) > 0.01
            or ALERTS{alertname="HoldfastAcquiresFail",alertstate="firing"}
          )
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests at {{ $labels.instance }} fail"
          runbook_url: docs/operations/runbook.md#holdfastacquiresfail

      - alert: HoldfastAccessDenied
        # The sum covers all servers, because a refused client tries each in turn.
        expr: |
          60 * sum by (job, namespace) (
            rate(holdfast_failures_total{reason=~"NOT_PERMITTED|UNAUTHENTICATED"}[2m])
          ) > 2
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanize }} requests a minute are refused for their token or permissions"
          runbook_url: docs/operations/runbook.md#holdfastaccessdenied

      - alert: HoldfastOverloaded
        # A rush of two minutes can keep the average high for four.
        expr: max without (queue) (avg_over_time(holdfast_queue_delay_seconds[2m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "New calls wait for more than a second before {{ $labels.instance }} starts them"
          runbook_url: docs/operations/runbook.md#holdfastoverloaded

      - alert: HoldfastWaitsTooLong
        # The metric leaves out jobs, standby leaders and closing clients.
        expr: |
          (sum by (instance) (increase(holdfast_wait_problems_total[5m])) > 3)
          / sum by (instance) (increase(holdfast_acquires_total[5m])) > 0.05
          and count_over_time((
            (sum by (instance) (increase(holdfast_wait_problems_total[5m])) > 3)
            / sum by (instance) (increase(holdfast_acquires_total[5m])) > 0.05
          )[5m:30s]) >= 10
          and on (instance) (
            sum by (instance) (increase(holdfast_wait_problems_total[2m]))
            / sum by (instance) (increase(holdfast_acquires_total[2m])) > 0.05
            or ALERTS{alertname="HoldfastWaitsTooLong",alertstate="firing"}
          )
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.instance }} wait too long or time out"
          runbook_url: docs/operations/runbook.md#holdfastwaitstoolong

      - alert: HoldfastGroupWaitsTooLong
        # The same limits for each pattern of --metric-groups, whose share of all requests may be tiny.
        expr: |
          (sum by (job, namespace, group) (increase(holdfast_group_wait_problems_total{group!="other"}[5m])) > 3)
          / sum by (job, namespace, group) (increase(holdfast_group_acquires_total[5m])) > 0.05
          and count_over_time((
            (sum by (job, namespace, group) (increase(holdfast_group_wait_problems_total{group!="other"}[5m])) > 3)
            / sum by (job, namespace, group) (increase(holdfast_group_acquires_total[5m])) > 0.05
          )[5m:30s]) >= 10
          and on (job, namespace, group) (
            sum by (job, namespace, group) (increase(holdfast_group_wait_problems_total{group!="other"}[2m]))
            / sum by (job, namespace, group) (increase(holdfast_group_acquires_total[2m])) > 0.05
            or ALERTS{alertname="HoldfastGroupWaitsTooLong",alertstate="firing"}
          )
        labels: { severity: warning }
        annotations:
          summary: "Requests for {{ $labels.group }} wait too long or time out"
          runbook_url: docs/operations/runbook.md#holdfastgroupwaitstoolong

      - alert: HoldfastJobFailed
        # Works like the next alert. The state comes from the records, so the alert also continues through a restart.
        expr: |
          max by (job, namespace, job_namespace, job_name) (
            holdfast_jobs_in_trouble{state="failed"} > 0
            unless on (instance) (holdfast_store_available == 0 or holdfast_intents_available == 0)
            or (
              ALERTS{alertname="HoldfastJobFailed",alertstate="firing"}
              and on (job, namespace) last_over_time(holdfast_jobs_in_trouble{state="failed"}[1h])
              unless on (job, namespace) (
                holdfast_jobs_in_trouble{state="failed"}
                unless on (instance) (holdfast_store_available == 0 or holdfast_intents_available == 0)
              )
            )
          )
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ with $labels.job_name }}The job {{ . }} in the namespace {{ $labels.job_namespace }}
            {{- else }}A job that the metrics do not name{{ end }} has failed: see holdfast jobs.
            Rerun its tick with holdfast tick NAME --rerun TIME, or if it was removed, run holdfast jobs NAME --retire
          runbook_url: docs/operations/runbook.md#holdfastjobfailed

      - alert: HoldfastJobOffSchedule
        # Servers check the jobs every two minutes. `for` awaits a second check, so jobs can catch up after an outage.
        # Only servers whose stores work count. While there is none, a firing alert continues, so that it pages once.
        expr: |
          max by (job, namespace, state, job_namespace, job_name) (
            holdfast_jobs_in_trouble{state!="failed"} > 0
            unless on (instance) (holdfast_store_available == 0 or holdfast_intents_available == 0)
            or (
              ALERTS{alertname="HoldfastJobOffSchedule",alertstate="firing"}
              and on (job, namespace) last_over_time(holdfast_jobs_in_trouble[1h])
              unless on (job, namespace) (
                holdfast_jobs_in_trouble
                unless on (instance) (holdfast_store_available == 0 or holdfast_intents_available == 0)
              )
            )
          )
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ with $labels.job_name }}The job {{ . }} in the namespace {{ $labels.job_namespace }}
            {{- else }}A job that the metrics do not name{{ end }} is {{ $labels.state }}: see holdfast jobs.
            If it was removed, run holdfast jobs NAME --retire
          runbook_url: docs/operations/runbook.md#holdfastjoboffschedule

      - alert: HoldfastOutcomeUnknown
        expr: holdfast_intents_blocked > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} idempotency keys are refused at {{ $labels.instance }} until an operator settles them"
          runbook_url: docs/operations/runbook.md#holdfastoutcomeunknown

      - alert: HoldfastLongHeld
        # Fires only for servers that are started with --long-held.
        expr: holdfast_leases_long_held > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} leases at {{ $labels.instance }} are held for longer than --long-held"
          runbook_url: docs/operations/runbook.md#holdfastlongheld

      - alert: HoldfastLeasesLost
        expr: sum by (instance) (increase(holdfast_leases_ended_total{end=~"expired|displaced"}[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.instance }} have lost leases"
          runbook_url: docs/operations/runbook.md#holdfastleaseslost

      - alert: HoldfastDeadlocks
        expr: |
          increase(holdfast_deadlocks_suspected_total[10m]) > 0
          or increase(holdfast_failures_total{reason="DEADLOCK"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.instance }} may be deadlocked"
          runbook_url: docs/operations/runbook.md#holdfastdeadlocks

      - alert: HoldfastLimitNear
        expr: |
          sum by (instance) (holdfast_sessions) / on (instance) holdfast_sessions_limit > 0.8
          or sum by (instance) (increase(holdfast_failures_total{reason="LIMIT_REACHED"}[5m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is near a limit or has reached one"
          runbook_url: docs/operations/runbook.md#holdfastlimitnear

      - alert: HoldfastStalls
        expr: holdfast_event_loop_lag_seconds{rank="longest"} > 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} stalls for {{ $value | humanizeDuration }} at a time"
          runbook_url: docs/operations/runbook.md#holdfaststalls

      - alert: HoldfastCertificateExpires
        # A short-lived certificate is overdue only in the last tenth of its lifetime.
        expr: |
          holdfast_certificate_expiry_timestamp_seconds - time() < 7 * 86400
          unless holdfast_certificate_expiry_timestamp_seconds - time() > holdfast_certificate_lifetime_seconds / 10
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: docs/operations/runbook.md#holdfastcertificateexpires

      - alert: HoldfastReloadFailed
        expr: holdfast_reload_failed == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reload {{ $labels.flag }}: withdrawn access may still work"
          runbook_url: docs/operations/runbook.md#holdfastreloadfailed
