# What each alert of docs/alerts.yml takes for trouble, and what it lets pass; `promtool test rules` runs it.
rule_files: [../../docs/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a broker that does not answer; one missed scrape is nothing
    interval: 1m
    input_series:
      - { series: 'up{job="qwer-q", instance="b"}', values: "1 0 1 1 0 0 0 0" }
    alert_rule_test:
      - { eval_time: 2m, alertname: QwerqDown }
      - eval_time: 7m
        alertname: QwerqDown
        exp_alerts:
          - exp_labels: { severity: critical, job: qwer-q, instance: b }
            exp_annotations:
              summary: "A QWER-Q broker does not answer"
              description: "b cannot be scraped. See /healthz, /readyz and the broker's log."

  - name: an old backup; not before the first one, and not on a follower
    interval: 5m
    input_series:
      - { series: 'qwerq_last_backup_timestamp_seconds{instance="b"}', values: "60x330" }
      - { series: 'qwerq_last_backup_timestamp_seconds{instance="never"}', values: "0x330" }
      - { series: 'qwerq_last_backup_timestamp_seconds{instance="follower"}', values: "60x330" }
      - { series: 'qwerq_cluster_is_leader{instance="follower"}', values: "0x330" }
    alert_rule_test:
      - { eval_time: 25h, alertname: QwerqBackupOld }
      - eval_time: 27h
        alertname: QwerqBackupOld
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: "The last backup of QWER-Q is old"
              description: "b has had no whole backup for more than 26 hours. Check the job that runs `qwer-q backup`."

  - name: a schedule that waits; a short wait is nothing
    interval: 5m
    input_series:
      - { series: 'qwerq_schedules_waiting{instance="b", queue="reports"}', values: "1 0 1 1 1 1 1" }
    alert_rule_test:
      - { eval_time: 20m, alertname: QwerqScheduleWaits }
      - eval_time: 30m
        alertname: QwerqScheduleWaits
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: reports }
            exp_annotations:
              summary: "A schedule cannot publish"
              description: "A schedule of reports on b waits. `qwer-q status` says why."

  - name: no room
    interval: 1m
    input_series:
      - { series: 'qwerq_storage_full{instance="b"}', values: "0 1" }
    alert_rule_test:
      - { eval_time: 0m, alertname: QwerqStorageFull }
      - eval_time: 1m
        alertname: QwerqStorageFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: b }
            exp_annotations:
              summary: "QWER-Q refuses publishes: no room"
              description: "b keeps its last room for acks and deletes. Consume, purge, or make room on the disk."

  - name: a disk that fills in a day, and one that does not
    interval: 1m
    input_series:
      # 1 MiB a minute; 4 of 11.25 GiB are left after seven hours.
      - { series: 'qwerq_disk_free_bytes{instance="fills"}', values: "1468006400-1048576x420" }
      - { series: 'qwerq_disk_free_bytes{instance="lasts"}', values: "14680064000-1048576x420" }
    alert_rule_test:
      - eval_time: 7h
        alertname: QwerqDiskLow
        exp_alerts:
          - exp_labels: { severity: warning, instance: fills }
            exp_annotations:
              summary: "The disk of QWER-Q will be full in a day"
              description: "fills has -460MiB left a day from now at this pace."

  - name: memory near its limit, and a broker without a limit
    interval: 1m
    input_series:
      - { series: 'qwerq_memory_used_bytes{instance="b"}', values: "860x10" }
      - { series: 'qwerq_memory_limit_bytes{instance="b"}', values: "1000x10" }
      - { series: 'qwerq_queue_memory_bytes{instance="b", queue="orders"}', values: "20x10" }
      - { series: 'qwerq_queue_memory_bytes{instance="b", queue="reminders"}', values: "700x10" }
      - { series: 'qwerq_memory_used_bytes{instance="unlimited"}', values: "860x10" }
      - { series: 'qwerq_memory_limit_bytes{instance="unlimited"}', values: "0x10" }
    alert_rule_test:
      - { eval_time: 4m, alertname: QwerqMemoryHigh }
      - eval_time: 6m
        alertname: QwerqMemoryHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: "QWER-Q is near its memory limit"
              description: >-
                b uses 86% of its memory, and refuses publishes from 85%. Largest queues: reminders (700B) orders (20B).
                Consume or purge them, or raise the limit.

  - name: a dead letter, for the ten minutes after it
    interval: 1m
    input_series:
      - { series: 'qwerq_messages_dead_lettered_total{instance="b"}', values: "0 0 9x20" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqDeadLetters }
      - eval_time: 5m
        alertname: QwerqDeadLetters
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: "Messages became dead letters"
              description: "9 messages in 10 minutes on b. Read why with `qwer-q dlq list`."
      - { eval_time: 14m, alertname: QwerqDeadLetters }

  - name: a dead letter queue that grows
    interval: 1m
    input_series:
      - { series: 'qwerq_queue_over_limit{instance="b", queue="orders.dlq"}', values: "1x20" }
      - { series: 'qwerq_queue_over_limit{instance="b", queue="orders"}', values: "0x20" }
    alert_rule_test:
      - { eval_time: 9m, alertname: QwerqDeadLetterQueueOverLimit }
      - eval_time: 10m
        alertname: QwerqDeadLetterQueueOverLimit
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: orders.dlq }
            exp_annotations:
              summary: "A dead letter queue is over its limits"
              description: "orders.dlq on b refuses nothing and grows. Redrive or purge it."

  - name: a group without consumers, unless it has nothing to do
    interval: 1m
    input_series:
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="billing"}', values: "7x20" }
      - { series: 'qwerq_group_consumers{instance="b", queue="orders", group="billing"}', values: "0x20" }
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="done"}', values: "0x20" }
      - { series: 'qwerq_group_consumers{instance="b", queue="orders", group="done"}', values: "0x20" }
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="busy"}', values: "7x20" }
      - { series: 'qwerq_group_consumers{instance="b", queue="orders", group="busy"}', values: "1x20" }
    alert_rule_test:
      - { eval_time: 9m, alertname: QwerqNoConsumers }
      - eval_time: 10m
        alertname: QwerqNoConsumers
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: orders, group: billing }
            exp_annotations:
              summary: "Nobody consumes"
              description: "Group billing of orders on b has 7 messages and no consumer."

  - name: a consumer that fetches counts while it holds or settles messages
    interval: 1m
    input_series:
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="holds"}', values: "7x20" }
      - { series: 'qwerq_group_consumers{instance="b", queue="orders", group="holds"}', values: "0x20" }
      - { series: 'qwerq_group_in_flight{instance="b", queue="orders", group="holds"}', values: "1x20" }
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="settles"}', values: "7x20" }
      - { series: 'qwerq_group_consumers{instance="b", queue="orders", group="settles"}', values: "0x20" }
      - { series: 'qwerq_group_settlement_seconds_count{instance="b", queue="orders", group="settles"}', values: "0+5x20" }
    alert_rule_test:
      - { eval_time: 20m, alertname: QwerqNoConsumers }

  - name: a paused group needs no consumer and may fall behind, but a long pause is reported
    interval: 1m
    input_series:
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="crm"}', values: "2000+10x400" }
      - { series: 'qwerq_group_consumers{instance="b", queue="orders", group="crm"}', values: "0x400" }
      - { series: 'qwerq_group_paused{instance="b", queue="orders", group="crm"}', values: "1x400" }
    alert_rule_test:
      - { eval_time: 5h, alertname: QwerqNoConsumers }
      - { eval_time: 5h, alertname: QwerqLagGrows }
      - { eval_time: 5h, alertname: QwerqGroupPaused }
      - eval_time: 6h
        alertname: QwerqGroupPaused
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: orders, group: crm }
            exp_annotations:
              summary: "A group is still paused"
              description: "Group crm of orders on b has 5600 messages and has been paused for 6 hours."

  - name: one paused group does not silence the sum of all groups
    interval: 1m
    input_series:
      - { series: 'qwerq_group_lag{instance="b", queue="_all", group="_all"}', values: "2000+10x60" }
      - { series: 'qwerq_group_consumers{instance="b", queue="_all", group="_all"}', values: "0x60" }
      - { series: 'qwerq_group_paused{instance="b", queue="_all", group="_all"}', values: "1x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - { labels: '{alertname="QwerqNoConsumers"}', value: 1 }
          - { labels: '{alertname="QwerqLagGrows"}', value: 1 }

  - name: a group that retention overtakes
    interval: 1m
    input_series:
      - { series: 'qwerq_group_skipped_recently{instance="b", queue="events", group="search"}', values: "0x5 1x9 0x20" }
      # This stream drops its oldest messages on purpose.
      - { series: 'qwerq_group_skipped_total{instance="b", queue="ticks", group="mail"}', values: "0+90x36" }
      - { series: 'qwerq_group_skipped_recently{instance="b", queue="ticks", group="mail"}', values: "0x36" }
    alert_rule_test:
      - { eval_time: 5m, alertname: QwerqGroupSkipped }
      - eval_time: 7m
        alertname: QwerqGroupSkipped
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: events, group: search }
            exp_annotations:
              summary: "A group has missed messages"
              description: "events on b deleted messages that group search had not handled; raise its retention, or consume faster."
      - { eval_time: 30m, alertname: QwerqGroupSkipped }

  - name: a queue that is nearly full
    interval: 1m
    input_series:
      - { series: 'qwerq_queue_refusing_fill_ratio{instance="b", queue="orders"}', values: "0.95x10" }
      - { series: 'qwerq_queue_refusing_fill_ratio{instance="b", queue="mails"}', values: "0.9x10" }
      # A stream at its limit drops its oldest messages, and refuses nothing.
      - { series: 'qwerq_queue_fill_ratio{instance="b", queue="events"}', values: "1x10" }
      - { series: 'qwerq_queue_refusing_fill_ratio{instance="b", queue="events"}', values: "0x10" }
    alert_rule_test:
      - { eval_time: 4m, alertname: QwerqQueueNearFull }
      - eval_time: 5m
        alertname: QwerqQueueNearFull
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: orders }
            exp_annotations:
              summary: "A queue is nearly full"
              description: "orders on b is at 95% of a limit; a full queue refuses publishes."

  - name: a group whose oldest message waits for more than ten minutes
    interval: 1m
    input_series:
      - { series: 'qwerq_group_behind_seconds{instance="b", queue="orders", group="slow"}', values: "590 700x20" }
      - { series: 'qwerq_group_behind_seconds{instance="b", queue="orders", group="busy"}', values: "500x20" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqGroupBehind }
      - eval_time: 5m
        alertname: QwerqGroupBehind
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: orders, group: slow }
            exp_annotations:
              summary: "A group is behind"
              description: "Messages of orders on b wait 11m 40s for group slow."

  - name: a group that fails most of its messages, until the fix
    interval: 1m
    input_series:
      - { series: 'qwerq_group_all_failing{instance="b", queue="orders", group="billing"}', values: "0 1 1 0" }
    alert_rule_test:
      - { eval_time: 0m, alertname: QwerqAllFailing }
      - eval_time: 1m
        alertname: QwerqAllFailing
        exp_alerts:
          - exp_labels: { severity: critical, instance: b, queue: orders, group: billing }
            exp_annotations:
              summary: "Most messages of a group fail"
              description: "Group billing of orders on b fails most of its messages. `qwer-q status` shows the error."
      - { eval_time: 3m, alertname: QwerqAllFailing }

  - name: failed messages wait in backoff
    interval: 1m
    input_series:
      - { series: 'qwerq_group_long_backoff{instance="b", queue="orders", group="billing"}', values: "0 1 0 1x5 0" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqLongBackoff }
      - { eval_time: 7m, alertname: QwerqLongBackoff }
      - eval_time: 8m
        alertname: QwerqLongBackoff
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: orders, group: billing }
            exp_annotations:
              summary: "Failed messages wait in backoff"
              description: "Group billing of orders on b has failed messages with more than a minute to wait. After a fix, run `qwer-q message retry --all`."
      - { eval_time: 9m, alertname: QwerqLongBackoff }

  - name: a client has misread messages
    interval: 1m
    input_series:
      - { series: 'qwerq_queue_misread_recently{instance="b", queue="orders"}', values: "0 1 0" }
    alert_rule_test:
      - { eval_time: 0m, alertname: QwerqMisread }
      - eval_time: 1m
        alertname: QwerqMisread
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: orders }
            exp_annotations:
              summary: "A client has misread messages"
              description: "A client of orders on b has another contract version, and misreads a field. `qwer-q status` names both."
      - { eval_time: 2m, alertname: QwerqMisread }

  - name: a group that falls behind; a long line that gets shorter does not
    interval: 1m
    input_series:
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="slow"}', values: "2000+10x90" }
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="catches-up"}', values: "20000-10x90" }
      - { series: 'qwerq_group_lag{instance="b", queue="orders", group="young"}', values: "0+10x90" }
    alert_rule_test:
      - { eval_time: 25m, alertname: QwerqLagGrows }
      - eval_time: 90m
        alertname: QwerqLagGrows
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: orders, group: slow }
            exp_annotations:
              summary: "A group falls behind"
              description: "Group slow of orders on b gets further behind its publishers."

  - name: a violation, also the first that a queue has seen
    interval: 1m
    input_series:
      - { series: 'qwerq_validation_failures_total{instance="b", queue="first", code="schema-violation"}', values: "_x13 4x20" }
      - { series: 'qwerq_validation_failures_total{instance="b", queue="again", code="schema-violation"}', values: "0x12 9x20" }
      - { series: 'qwerq_validation_failures_total{instance="b", queue="old", code="schema-violation"}', values: "4x40" }
    alert_rule_test:
      - eval_time: 15m
        alertname: QwerqContractViolations
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: first, code: schema-violation }
            exp_annotations:
              summary: "A contract refuses payloads"
              description: "4 times schema-violation on first in 10 minutes. See `qwer-q contract clients`."
          - exp_labels: { severity: warning, instance: b, queue: again, code: schema-violation }
            exp_annotations:
              summary: "A contract refuses payloads"
              description: "9 times schema-violation on again in 10 minutes. See `qwer-q contract clients`."
      - { eval_time: 30m, alertname: QwerqContractViolations }

  - name: a failing method; not for application errors, rare faults or one short burst
    interval: 1m
    input_series:
      - { series: 'qwerq_queue_calls_total{instance="b", queue="quote", outcome="replied"}', values: "0+60x30" }
      - { series: 'qwerq_queue_calls_total{instance="b", queue="quote", outcome="failed"}', values: "0+30x30" }
      - { series: 'qwerq_queue_calls_total{instance="b", queue="quote", outcome="timeout"}', values: "0+30x30" }
      - { series: 'qwerq_queue_calls_total{instance="b", queue="lookup", outcome="application-error"}', values: "0+60x30" }
      - { series: 'qwerq_queue_calls_total{instance="b", queue="lookup", outcome="failed"}', values: "0+1x30" }
      - { series: 'qwerq_queue_calls_total{instance="b", queue="idle", outcome="failed"}', values: "7x30" }
      - { series: 'qwerq_queue_calls_total{instance="b", queue="deployed", outcome="replied"}', values: "0+60x30" }
      - { series: 'qwerq_queue_calls_total{instance="b", queue="deployed", outcome="no-responders"}', values: "0x14 50x15" }
    alert_rule_test:
      - { eval_time: 4m, alertname: QwerqCallsFailing }
      - eval_time: 20m
        alertname: QwerqCallsFailing
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, queue: quote }
            exp_annotations:
              summary: "Calls of a method fail"
              description: "50% of the calls of quote on b fail. `qwer-q status` shows the last error."

  - name: a certificate near its expiry; not a short-lived one before its last quarter
    interval: 1m
    input_series:
      - { series: 'qwerq_tls_certificate_expiry_timestamp_seconds{instance="b", peers="clients"}', values: "865200x30" }
      - { series: 'qwerq_tls_certificate_start_timestamp_seconds{instance="b", peers="clients"}', values: "-7000000x30" }
      - { series: 'qwerq_tls_certificate_expiry_timestamp_seconds{instance="b", peers="nodes"}', values: "2000000x30" }
      - { series: 'qwerq_tls_certificate_expiry_timestamp_seconds{instance="daily", peers="clients"}', values: "43200x30" }
      - { series: 'qwerq_tls_certificate_start_timestamp_seconds{instance="daily", peers="clients"}', values: "-43200x30" }
      - { series: 'qwerq_tls_certificate_expiry_timestamp_seconds{instance="old", peers="nodes"}', values: "60x30" }
    alert_rule_test:
      - eval_time: 20m
        alertname: QwerqCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, peers: clients }
            exp_annotations:
              summary: "A certificate of QWER-Q expires"
              description: "The certificate for clients on b expires in 10d 0h 0m 0s. Replace its files; the broker reloads them automatically."
          - exp_labels: { severity: warning, instance: old, peers: nodes }
            exp_annotations:
              summary: "A certificate of QWER-Q expires"
              description: "The certificate for nodes on old has expired. Replace its files; the broker reloads them automatically."

  - name: an intermediate that expires soon; not if the certificate ends first, or is renewed daily
    interval: 1m
    input_series:
      - { series: 'qwerq_tls_chain_expiry_timestamp_seconds{instance="b", peers="clients"}', values: "433200x30" }
      - { series: 'qwerq_tls_certificate_expiry_timestamp_seconds{instance="b", peers="clients"}', values: "26000000x30" }
      - { series: 'qwerq_tls_certificate_start_timestamp_seconds{instance="b", peers="clients"}', values: "-5000000x30" }
      - { series: 'qwerq_tls_chain_expiry_timestamp_seconds{instance="later", peers="clients"}', values: "2000000x30" }
      - { series: 'qwerq_tls_certificate_expiry_timestamp_seconds{instance="later", peers="clients"}', values: "26000000x30" }
      - { series: 'qwerq_tls_certificate_start_timestamp_seconds{instance="later", peers="clients"}', values: "-5000000x30" }
      - { series: 'qwerq_tls_chain_expiry_timestamp_seconds{instance="leaf", peers="clients"}', values: "433200x30" }
      - { series: 'qwerq_tls_certificate_expiry_timestamp_seconds{instance="leaf", peers="clients"}', values: "433200x30" }
      - { series: 'qwerq_tls_certificate_start_timestamp_seconds{instance="leaf", peers="clients"}', values: "-5000000x30" }
      - { series: 'qwerq_tls_chain_expiry_timestamp_seconds{instance="daily", peers="clients"}', values: "43200x30" }
      - { series: 'qwerq_tls_certificate_expiry_timestamp_seconds{instance="daily", peers="clients"}', values: "80000x30" }
      - { series: 'qwerq_tls_certificate_start_timestamp_seconds{instance="daily", peers="clients"}', values: "-6400x30" }
    alert_rule_test:
      - eval_time: 20m
        alertname: QwerqIntermediateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, peers: clients }
            exp_annotations:
              summary: "An intermediate certificate of QWER-Q expires"
              description: "An intermediate of the certificate for clients on b expires in 5d 0h 0m 0s. Put the CA's current intermediate into the certificate file, or remove it if your clients trust it as a root."

  - name: clients that are told to come back later
    interval: 1m
    input_series:
      - { series: 'qwerq_refusals_total{instance="b", code="queue-full"}', values: "0+120x20" }
      - { series: 'qwerq_refusals_total{instance="b", code="overloaded"}', values: "0+12x20" }
      - { series: 'qwerq_refusals_total{instance="b", code="queue-not-found"}', values: "0+1200x20" }
    alert_rule_test:
      - eval_time: 15m
        alertname: QwerqRefusals
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, code: queue-full }
            exp_annotations:
              summary: "Clients are told to come back later"
              description: "queue-full 2 times a second on b."

  - name: publishes and commits that are slow
    interval: 1m
    input_series:
      - { series: 'qwerq_publish_seconds_bucket{instance="b", le="0.1"}', values: "0+90x30" }
      - { series: 'qwerq_publish_seconds_bucket{instance="b", le="0.3"}', values: "0+100x30" }
      - { series: 'qwerq_publish_seconds_bucket{instance="b", le="+Inf"}', values: "0+100x30" }
      - { series: 'qwerq_publish_seconds_bucket{instance="quick", le="0.1"}', values: "0+100x30" }
      - { series: 'qwerq_publish_seconds_bucket{instance="quick", le="+Inf"}', values: "0+100x30" }
      - { series: 'qwerq_journal_sync_seconds_bucket{instance="b", le="0.05"}', values: "0+90x30" }
      - { series: 'qwerq_journal_sync_seconds_bucket{instance="b", le="0.1"}', values: "0+100x30" }
      - { series: 'qwerq_journal_sync_seconds_bucket{instance="b", le="+Inf"}', values: "0+100x30" }
    alert_rule_test:
      - eval_time: 20m
        alertname: QwerqPublishSlow
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: "Publishes are slow"
              description: "1 in 100 takes 280ms or longer on b. Compare with qwerq_journal_sync_seconds."
      - eval_time: 20m
        alertname: QwerqDiskSlow
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: "Commits are slow"
              description: "1 in 100 takes 95ms or longer on b: the disk is slow or busy."

  - name: a request that the broker failed at
    interval: 1m
    input_series:
      - { series: 'qwerq_refusals_total{instance="b", code="internal"}', values: "0 0 9x20" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqFaults }
      - eval_time: 5m
        alertname: QwerqFaults
        exp_alerts:
          - exp_labels: { severity: critical, instance: b, code: internal }
            exp_annotations:
              summary: "QWER-Q failed to answer"
              description: "b told a client `internal`; its log says why."

  - name: a cluster without a leader, behind, and restless
    interval: 1m
    input_series:
      - { series: 'qwerq_cluster_has_leader{instance="b"}', values: "1 1 0 0 0 1x10" }
      - { series: 'qwerq_cluster_has_leader{instance="short"}', values: "1 1 0 1x12" }
      - { series: 'qwerq_cluster_last_contact_seconds{instance="b", node="2"}', values: "0.1x4 90x30" }
      - { series: 'qwerq_cluster_last_contact_seconds{instance="b", node="3"}', values: "0.1x34" }
      - { series: 'qwerq_cluster_replication_lag{instance="b", node="3"}', values: "200000x34" }
      - { series: 'qwerq_cluster_leader_changes_total{instance="b"}', values: "1x5 7x30" }
      - { series: 'qwerq_cluster_leader_changes_total{instance="calm"}', values: "1x5 2x30" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqClusterNoLeader }
      - eval_time: 4m
        alertname: QwerqClusterNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, instance: b }
            exp_annotations:
              summary: "A node of the cluster knows no leader"
              description: "b does not know who leads: a majority of the nodes is gone, or they cannot reach one another."
      - { eval_time: 6m, alertname: QwerqClusterNoLeader }
      - { eval_time: 8m, alertname: QwerqClusterNodeBehind }
      - eval_time: 20m
        alertname: QwerqClusterNodeBehind
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, node: "2" }
            exp_annotations:
              summary: "A node of the cluster does not keep up"
              description: "Node 2 is behind, as b sees it. One more that fails may stop the cluster."
          - exp_labels: { severity: warning, instance: b, node: "3" }
            exp_annotations:
              summary: "A node of the cluster does not keep up"
              description: "Node 3 is behind, as b sees it. One more that fails may stop the cluster."
      - { eval_time: 4m, alertname: QwerqClusterLeaderChanges }
      - eval_time: 10m
        alertname: QwerqClusterLeaderChanges
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: "Leadership changes often"
              description: "6 times in an hour, as b sees it: the network or a disk is slow."

  - name: each alert about a queue fires once for a cluster
    interval: 1m
    input_series:
      - { series: 'qwerq_cluster_is_leader{instance="leader"}', values: "1x60" }
      - { series: 'qwerq_queue_over_limit{instance="leader", queue="q"}', values: "1x60" }
      - { series: 'qwerq_queue_refusing_fill_ratio{instance="leader", queue="q"}', values: "1x60" }
      - { series: 'qwerq_group_lag{instance="leader", queue="q", group="g"}', values: "2000+10x60" }
      - { series: 'qwerq_group_consumers{instance="leader", queue="q", group="g"}', values: "0x60" }
      - { series: 'qwerq_group_behind_seconds{instance="leader", queue="q", group="g"}', values: "700x60" }
      - { series: 'qwerq_validation_failures_total{instance="leader", queue="q", code="schema-violation"}', values: "0+1x60" }
      - { series: 'qwerq_cluster_is_leader{instance="follower"}', values: "0x60" }
      - { series: 'qwerq_queue_over_limit{instance="follower", queue="q"}', values: "1x60" }
      - { series: 'qwerq_queue_refusing_fill_ratio{instance="follower", queue="q"}', values: "1x60" }
      - { series: 'qwerq_group_lag{instance="follower", queue="q", group="g"}', values: "2000+10x60" }
      - { series: 'qwerq_group_consumers{instance="follower", queue="q", group="g"}', values: "0x60" }
      - { series: 'qwerq_group_behind_seconds{instance="follower", queue="q", group="g"}', values: "700x60" }
      - { series: 'qwerq_validation_failures_total{instance="follower", queue="q", code="schema-violation"}', values: "0+1x60" }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing", queue="q"})
        eval_time: 50m
        exp_samples:
          - { labels: '{instance="leader"}', value: 6 }

  - name: no outbox relay is active
    interval: 1m
    input_series:
      - { series: 'qwerq_relay_working{job="relay", instance="r"}', values: "1 0 1 0x10" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqRelayInactive }
      - eval_time: 10m
        alertname: QwerqRelayInactive
        exp_alerts:
          - exp_labels: { severity: critical, job: relay }
            exp_annotations:
              summary: "No outbox relay is active"
              description: "No relay of relay holds the lease. Their logs have the reason."

  - name: an outbox relay cannot use its database or broker
    interval: 1m
    input_series:
      - { series: 'qwerq_relay_ready{job="relay", instance="r"}', values: "1 0 1 0x10" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqRelayNotReady }
      - eval_time: 10m
        alertname: QwerqRelayNotReady
        exp_alerts:
          - exp_labels: { severity: warning, job: relay, instance: r }
            exp_annotations:
              summary: "An outbox relay cannot use its database or broker"
              description: "See /readyz and the log of r."

  - name: outbox rows have waited for over a minute
    interval: 1m
    input_series:
      - { series: 'qwerq_relay_oldest_row_age_seconds{job="relay", instance="r"}', values: "0 90 0 70+60x10" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqOutboxBehind }
      - eval_time: 10m
        alertname: QwerqOutboxBehind
        exp_alerts:
          - exp_labels: { severity: warning, job: relay }
            exp_annotations:
              summary: "Outbox rows have waited for over a minute"
              description: "`qwer-q outbox status` names the queue and the reason."

  - name: the outbox has refused rows
    interval: 1m
    input_series:
      - { series: 'qwerq_relay_refused_backlog_rows{job="relay", instance="r"}', values: "0 0 0 2x10" }
      - { series: 'qwerq_relay_refused_rows_total{job="relay", instance="r"}', values: "0x13" }
    alert_rule_test:
      - { eval_time: 1m, alertname: QwerqOutboxRefusedRows }
      - eval_time: 10m
        alertname: QwerqOutboxRefusedRows
        exp_alerts:
          - exp_labels: { severity: warning, job: relay }
            exp_annotations:
              summary: "The outbox has refused rows"
              description: "See `qwer-q outbox status`, correct the cause, and run `qwer-q outbox retry`."
