# Alert rules for Prometheus. docs/operations/monitoring.md explains the metrics. Thresholds are a start, not a law.
# Every node of a cluster reports every queue, so a rule about queues leaves out the nodes that do not lead.
groups:
  - name: qwer-q
    rules:
      - alert: QwerqDown
        expr: >-
          up{job=~".*qwer-?q.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A QWER-Q broker does not answer"
          description: "{{ $labels.instance }} cannot be scraped. See /healthz, /readyz and the broker's log."
      - alert: QwerqStorageFull
        expr: >-
          qwerq_storage_full == 1
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "QWER-Q refuses publishes: no room"
          description: "{{ $labels.instance }} keeps its last room for acks and deletes. Consume, purge, or make room on the disk."
      - alert: QwerqDiskLow
        expr: >-
          predict_linear(qwerq_disk_free_bytes[6h], 86400) < 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The disk of QWER-Q will be full in a day"
          description: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left a day from now at this pace."
      - alert: QwerqMemoryHigh
        expr: >-
          qwerq_memory_used_bytes / (qwerq_memory_limit_bytes > 0) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "QWER-Q is near its memory limit"
          description: >-
            {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory, and refuses publishes from 85%.
            Largest queues:{{ range printf "sort_desc(topk(3, qwerq_queue_memory_bytes{instance=%q}))" $labels.instance | query }}
            {{ .Labels.queue }} ({{ .Value | humanize1024 }}B){{ end }}. Consume or purge them, or raise the limit.
      # All nodes of a cluster have the time, so only the leader alerts.
      - alert: QwerqBackupOld
        expr: >-
          time() - (qwerq_last_backup_timestamp_seconds > 0) > 26 * 3600 unless (qwerq_cluster_is_leader == 0)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The last backup of QWER-Q is old"
          description: "{{ $labels.instance }} has had no whole backup for more than 26 hours. Check the job that runs `qwer-q backup`."
      # The broker has already waited for 30 s.
      - alert: QwerqAllFailing
        expr: >-
          qwerq_group_all_failing > 0
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Most messages of a group fail"
          description: "Group {{ $labels.group }} of {{ $labels.queue }} on {{ $labels.instance }} fails most of its messages. `qwer-q status` shows the error."
      - alert: QwerqLongBackoff
        expr: >-
          qwerq_group_long_backoff > 0
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Failed messages wait in backoff"
          description: "Group {{ $labels.group }} of {{ $labels.queue }} on {{ $labels.instance }} has failed messages with more than a minute to wait. After a fix, run `qwer-q message retry --all`."
      - alert: QwerqMisread
        expr: >-
          qwerq_queue_misread_recently > 0
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A client has misread messages"
          description: "A client of {{ $labels.queue }} on {{ $labels.instance }} has another contract version, and misreads a field. `qwer-q status` names both."
      - alert: QwerqDeadLetters
        expr: >-
          increase(qwerq_messages_dead_lettered_total[10m]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Messages became dead letters"
          description: "{{ $value | humanize }} messages in 10 minutes on {{ $labels.instance }}. Read why with `qwer-q dlq list`."
      - alert: QwerqDeadLetterQueueOverLimit
        expr: >-
          qwerq_queue_over_limit > 0
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A dead letter queue is over its limits"
          description: "{{ $labels.queue }} on {{ $labels.instance }} refuses nothing and grows. Redrive or purge it."
      # A consumer that fetches has no subscription while it works. Its leases and settlements show that it is there.
      - alert: QwerqNoConsumers
        expr: >-
          (qwerq_group_lag > 0) and (qwerq_group_consumers == 0) unless (qwerq_group_paused{queue!="_all"} > 0)
          unless (qwerq_group_in_flight > 0) unless (increase(qwerq_group_settlement_seconds_count[3m]) > 0)
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Nobody consumes"
          description: "Group {{ $labels.group }} of {{ $labels.queue }} on {{ $labels.instance }} has {{ $value }} messages and no consumer."
      - alert: QwerqGroupPaused
        expr: >-
          (qwerq_group_lag > 0) and (qwerq_group_paused > 0)
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "A group is still paused"
          description: "Group {{ $labels.group }} of {{ $labels.queue }} on {{ $labels.instance }} has {{ $value }} messages and has been paused for 6 hours."
      - alert: QwerqScheduleWaits
        expr: >-
          qwerq_schedules_waiting > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A schedule cannot publish"
          description: "A schedule of {{ $labels.queue }} on {{ $labels.instance }} waits. `qwer-q status` says why."
      - alert: QwerqQueueNearFull
        expr: >-
          qwerq_queue_refusing_fill_ratio > 0.9
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A queue is nearly full"
          description: "{{ $labels.queue }} on {{ $labels.instance }} is at {{ $value | humanizePercentage }} of a limit; a full queue refuses publishes."
      - alert: QwerqGroupBehind
        expr: >-
          qwerq_group_behind_seconds > 600
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A group is behind"
          description: "Messages of {{ $labels.queue }} on {{ $labels.instance }} wait {{ $value | humanizeDuration }} for group {{ $labels.group }}."
      # The gaps that `on_full = "drop-oldest"` causes do not count.
      - alert: QwerqGroupSkipped
        expr: >-
          qwerq_group_skipped_recently > 0
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        labels:
          severity: warning
        annotations:
          summary: "A group has missed messages"
          description: "{{ $labels.queue }} on {{ $labels.instance }} deleted messages that group {{ $labels.group }} had not handled; raise its retention, or consume faster."
      - alert: QwerqLagGrows
        expr: >-
          deriv(qwerq_group_lag[30m]) > 0 and qwerq_group_lag > 1000 unless (qwerq_group_paused{queue!="_all"} > 0)
          unless ignoring (queue, group) (qwerq_cluster_is_leader == 0)
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "A group falls behind"
          description: "Group {{ $labels.group }} of {{ $labels.queue }} on {{ $labels.instance }} gets further behind its publishers."
      # A queue's series begins with its first violation, of which increase() sees nothing.
      - alert: QwerqContractViolations
        expr: >-
          (sum by (instance, queue, code) (increase(qwerq_validation_failures_total[10m])) > 0
          or sum by (instance, queue, code) (qwerq_validation_failures_total unless qwerq_validation_failures_total offset 10m) > 0)
          unless on (instance) (qwerq_cluster_is_leader == 0)
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A contract refuses payloads"
          description: "{{ $value | humanize }} times {{ $labels.code }} on {{ $labels.queue }} in 10 minutes. See `qwer-q contract clients`."
      - alert: QwerqRefusals
        expr: >-
          sum by (instance, code) (rate(qwerq_refusals_total{code=~"overloaded|queue-full|storage-full"}[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Clients are told to come back later"
          description: "{{ $labels.code }} {{ $value | humanize }} times a second on {{ $labels.instance }}."
      # Application errors, such as not-found, are answers. Cancelled and refused calls are the caller's doing.
      - alert: QwerqCallsFailing
        expr: >-
          sum by (instance, queue) (rate(qwerq_queue_calls_total{outcome=~"failed|invalid-reply|timeout|responder-lost|no-responders|overloaded"}[5m]))
          / sum by (instance, queue) (rate(qwerq_queue_calls_total[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Calls of a method fail"
          description: "{{ $value | humanizePercentage }} of the calls of {{ $labels.queue }} on {{ $labels.instance }} fail. `qwer-q status` shows the last error."
      # A short-lived certificate is usually renewed with a third of its lifetime left, so it alerts only in its last quarter.
      - alert: QwerqCertificateExpiring
        expr: >-
          qwerq_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          unless qwerq_tls_certificate_expiry_timestamp_seconds - time()
          > (qwerq_tls_certificate_expiry_timestamp_seconds - qwerq_tls_certificate_start_timestamp_seconds) / 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A certificate of QWER-Q expires"
          description: >-
            The certificate for {{ $labels.peers }} on {{ $labels.instance }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
            Replace its files; the broker reloads them automatically.
      - alert: QwerqIntermediateExpiring
        expr: >-
          qwerq_tls_chain_expiry_timestamp_seconds - time() < 14 * 86400
          and qwerq_tls_chain_expiry_timestamp_seconds < qwerq_tls_certificate_expiry_timestamp_seconds
          unless qwerq_tls_chain_expiry_timestamp_seconds - time()
          > (qwerq_tls_certificate_expiry_timestamp_seconds - qwerq_tls_certificate_start_timestamp_seconds) / 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "An intermediate certificate of QWER-Q expires"
          description: >-
            An intermediate of the certificate for {{ $labels.peers }} on {{ $labels.instance }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
            Put the CA's current intermediate into the certificate file, or remove it if your clients trust it as a root.
      - alert: QwerqPublishSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(qwerq_publish_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Publishes are slow"
          description: "1 in 100 takes {{ $value | humanizeDuration }} or longer on {{ $labels.instance }}. Compare with qwerq_journal_sync_seconds."
      - alert: QwerqDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(qwerq_journal_sync_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Commits are slow"
          description: "1 in 100 takes {{ $value | humanizeDuration }} or longer on {{ $labels.instance }}: the disk is slow or busy."
      - alert: QwerqClusterNoLeader
        expr: >-
          qwerq_cluster_has_leader == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "A node of the cluster knows no leader"
          description: "{{ $labels.instance }} does not know who leads: a majority of the nodes is gone, or they cannot reach one another."
      - alert: QwerqClusterNodeBehind
        expr: >-
          qwerq_cluster_last_contact_seconds > 60 or qwerq_cluster_replication_lag > 100000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A node of the cluster does not keep up"
          description: "Node {{ $labels.node }} is behind, as {{ $labels.instance }} sees it. One more that fails may stop the cluster."
      - alert: QwerqClusterLeaderChanges
        expr: >-
          increase(qwerq_cluster_leader_changes_total[1h]) > 3
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Leadership changes often"
          description: "{{ $value | printf `%.0f` }} times in an hour, as {{ $labels.instance }} sees it: the network or a disk is slow."
      - alert: QwerqFaults
        expr: >-
          increase(qwerq_refusals_total{code="internal"}[10m]) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "QWER-Q failed to answer"
          description: "{{ $labels.instance }} told a client `internal`; its log says why."
  # Scrape the relays of each outbox as one job. With "qwerq" in its name, QwerqDown covers them too.
  - name: qwer-q-outbox
    rules:
      - alert: QwerqRelayInactive
        expr: >-
          max by (job, namespace) (qwerq_relay_working) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No outbox relay is active"
          description: "No relay of {{ $labels.job }} holds the lease. Their logs have the reason."
      - alert: QwerqRelayNotReady
        expr: >-
          qwerq_relay_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "An outbox relay cannot use its database or broker"
          description: "See /readyz and the log of {{ $labels.instance }}."
      - alert: QwerqOutboxBehind
        expr: >-
          max by (job, namespace) (qwerq_relay_oldest_row_age_seconds) > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Outbox rows have waited for over a minute"
          description: "`qwer-q outbox status` names the queue and the reason."
      - alert: QwerqOutboxRefusedRows
        expr: >-
          max by (job, namespace) (qwerq_relay_refused_backlog_rows or increase(qwerq_relay_refused_rows_total[1h])) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The outbox has refused rows"
          description: "See `qwer-q outbox status`, correct the cause, and run `qwer-q outbox retry`."
