# Rules for Prometheus. `job` is the name of the members in the scrape configuration. Each alert needs an action by an operator. Its description says
# which one, and `runbook` is the page with the diagnosis and the remedy.
#
# One job is one cluster. Rules about a cluster aggregate `by (job)`, because targets can have any other label, such as a zone.
groups:
  - name: quorate
    rules:
      # A target that leaves service discovery has no `up` at all, so the other rules see nothing.
      - alert: QuorateJobMissing
        expr: |
          (
            group by (job) (last_over_time(up{job=~".*quorate.*", job!~".*-replica"}[1d]))
              unless on (job) up{job=~".*quorate.*"}
          ) or on () absent(up{job=~".*quorate.*", job!~".*-replica"})
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: Prometheus finds no member of {{ or $labels.job "any Quorate cluster" }}.
          description: The cluster may be gone. Run "quorate status", and check the targets of Prometheus.
          runbook: docs/runbooks/QuorateJobMissing.md
      - alert: QuorateMembersDown
        expr: |
          count by (job) (up{job=~".*quorate.*"} == 0)
            or count by (job) (sum by (job, To) (rate(etcd_network_peer_sent_failures_total{job=~".*quorate.*"}[2m])) > 0.01)
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: Members of {{ $labels.job }} are down or cannot be reached by the others.
          description: "{{ $value }} members have been away for 20 minutes. Start them again, or replace those that are lost."
          runbook: docs/runbooks/QuorateMembersDown.md
      - alert: QuorateInsufficientMembers
        expr: |
          sum by (job) (up{job=~".*quorate.*", job!~".*-replica"} == bool 1)
            < (count by (job) (up{job=~".*quorate.*", job!~".*-replica"}) + 1) / 2
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has lost its quorum."
          description: Only {{ $value }} members are up, and nothing can be written. Start the others on their own data.
          runbook: docs/runbooks/QuorateInsufficientMembers.md
      - alert: QuorateNoLeader
        expr: etcd_server_has_leader{job=~".*quorate.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no leader."
          description: It cannot write or read linearizably. Check its network, its peer port and the other members.
          runbook: docs/runbooks/QuorateNoLeader.md
      # Only the leader counts for the present, because other members may be catching up. The window bridges a downtime. The offset is there because members
      # are scraped at different moments, so a follower's newest sample can be ahead of the leader's.
      - alert: QuorateRevisionFell
        expr: |
          max by (job) (etcd_debugging_mvcc_current_revision{job=~".*quorate.*"} and etcd_server_is_leader{job=~".*quorate.*"} == 1)
            < max by (job) (max_over_time(etcd_debugging_mvcc_current_revision{job=~".*quorate.*"}[7d] offset 2m))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has lost data, and its fencing tokens have fallen."
          description: Stop the clients that take locks. Then restore a backup, or keep the present data and run "quorate raise-revision".
          runbook: docs/runbooks/QuorateRevisionFell.md
      - alert: QuorateHighNumberOfLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*quorate.*"}[15m])) >= 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} changes its leader often."
          description: "{{ $value }} changes in 15 minutes. Look for a slow disk, a slow network or a lack of processor time."
          runbook: docs/runbooks/QuorateHighNumberOfLeaderChanges.md
      # Streams do not count, because Unavailable is how a member asks their clients to reconnect.
      - alert: QuorateHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum(rate(grpc_server_handled_total{job=~".*quorate.*", grpc_type="unary", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])) without (grpc_type, grpc_code)
            / sum(rate(grpc_server_handled_total{job=~".*quorate.*"}[5m])) without (grpc_type, grpc_code) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 1 % of {{ $labels.grpc_method }} calls fail on {{ $labels.instance }}.
          description: "{{ $value }} % of them fail. Read the log of the member, and look at the codes in the dashboard."
          runbook: docs/runbooks/QuorateHighNumberOfFailedGRPCRequests.md
      # Refusals, as by a rate limit, only warn. The window is much shorter than `for`, so that the failures during a restart do not page.
      - alert: QuorateHighNumberOfFailedGRPCRequestsCritical
        expr: |
          100 * sum(rate(grpc_server_handled_total{job=~".*quorate.*", grpc_type="unary", grpc_code=~"Unknown|Internal|Unavailable|DataLoss|DeadlineExceeded"}[2m])) without (grpc_type, grpc_code)
            / sum(rate(grpc_server_handled_total{job=~".*quorate.*"}[2m])) without (grpc_type, grpc_code) > 5
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than 5 % of {{ $labels.grpc_method }} calls fail on {{ $labels.instance }}.
          description: "{{ $value }} % of them fail. Read the log of the member, and look at the codes in the dashboard."
          runbook: docs/runbooks/QuorateHighNumberOfFailedGRPCRequests.md
      # The omitted methods are meant to take long: they wait, hash a password, or go through the whole store.
      - alert: QuorateGRPCRequestsSlow
        expr: |
          histogram_quantile(0.99,
            sum(rate(grpc_server_handling_seconds_bucket{
              job=~".*quorate.*", grpc_type="unary",
              grpc_method!~"Lock|Campaign|MoveLeader|Member(Add|Promote|Remove)|Authenticate|UserAdd|UserChangePassword|Compact|Defragment|Hash|HashKV"
            }[5m])) without (grpc_type)
          ) > 0.15
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.grpc_method }} is slow on {{ $labels.instance }}."
          description: One call in a hundred takes longer than {{ $value }} s. Look at the disk, the network and the load.
          runbook: docs/runbooks/QuorateGRPCRequestsSlow.md
      - alert: QuorateHighNumberOfFailedRESTRequests
        expr: |
          100 * sum by (job, instance) (rate(quorate_rest_requests_total{job=~".*quorate.*", code=~"5.."}[5m]))
            / sum by (job, instance) (rate(quorate_rest_requests_total{job=~".*quorate.*"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 1 % of the requests to /v1 fail on {{ $labels.instance }}.
          description: "{{ $value }} % of them fail. Look in the dashboard for the problem that they end with, and act on that."
          runbook: docs/runbooks/QuorateHighNumberOfFailedRESTRequests.md
      - alert: QuorateHighNumberOfFailedRESTRequestsCritical
        expr: |
          100 * sum by (job, instance) (rate(quorate_rest_requests_total{job=~".*quorate.*", code=~"5.."}[2m]))
            / sum by (job, instance) (rate(quorate_rest_requests_total{job=~".*quorate.*"}[2m])) > 5
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than 5 % of the requests to /v1 fail on {{ $labels.instance }}.
          description: "{{ $value }} % of them fail. Look in the dashboard for the problem that they end with, and act on that."
          runbook: docs/runbooks/QuorateHighNumberOfFailedRESTRequests.md
      - alert: QuorateRESTRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(quorate_rest_request_duration_seconds_bucket{job=~".*quorate.*"}[5m])
          )) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Requests to /v1 are slow on {{ $labels.instance }}.
          description: One in a hundred takes longer than {{ $value }} s, without waiting. Look at the disk, the network and the load.
          runbook: docs/runbooks/QuorateRESTRequestsSlow.md
      - alert: QuorateRESTRequestsRefused
        expr: |
          100 * sum by (job, problem) (
            rate(quorate_rest_requests_total{job=~".*quorate.*", problem=~"too-many-requests|quota-exceeded"}[5m])
          ) / on (job) group_left () sum by (job) (rate(quorate_rest_requests_total{job=~".*quorate.*"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Clients of {{ $labels.job }} exceed their limits ({{ $labels.problem }}).
          description: "{{ $value }} % of the requests to /v1 are refused. Find the client that sends so many requests, or raise its limit."
          runbook: docs/runbooks/QuorateRESTRequestsRefused.md
      # No share of all requests, because one service that is locked out sends very few.
      - alert: QuorateRESTRequestsDenied
        expr: sum by (job, code) (rate(quorate_rest_requests_total{job=~".*quorate.*", code=~"401|403"}[3m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Clients of {{ $labels.job }} keep getting the status {{ $labels.code }}.
          description: A service may have lost its access, and run on with an old configuration. Find it in the audit log.
          runbook: docs/runbooks/QuorateRESTRequestsDenied.md
      - alert: QuorateCertificateExpiring
        expr: quorate_certificate_expiry_timestamp_seconds{job=~".*quorate.*"} - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A certificate of {{ $labels.instance }} expires within two weeks, or has expired.
          description: Replace {{ $labels.file }}. The member needs no restart.
          runbook: docs/runbooks/QuorateCertificateExpiring.md
      - alert: QuorateServiceTokenExpiring
        expr: max by (job) (quorate_service_tokens_expiring{job=~".*quorate.*"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A service token of {{ $labels.job }} expires within two weeks, or has expired.
          description: Find it with "quorate token list". Give its service a new token, and revoke the old one.
          runbook: docs/runbooks/QuorateServiceTokenExpiring.md
      - alert: QuorateIssuerWithoutKeys
        expr: quorate_issuers_without_keys{job=~".*quorate.*"} > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no keys of an OIDC provider, and cannot check its tokens."
          description: Restart no other member. "quorate status" names the issuer, and the member's log has the error.
          runbook: docs/runbooks/QuorateIssuerWithoutKeys.md
      - alert: QuorateIssuersFileInvalid
        expr: quorate_issuers_file_invalid{job=~".*quorate.*"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The file of issuers of {{ $labels.instance }} is invalid, so its changes have no effect.
          description: Correct it before the member restarts. The member's log has the error.
          runbook: docs/runbooks/QuorateIssuersFileInvalid.md
      - alert: QuorateBackupFailing
        expr: quorate_backup_failed{job=~".*quorate.*"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The backups of {{ $labels.instance }} fail.
          description: The log and "quorate status" name the cause. The member retries by itself.
          runbook: docs/runbooks/QuorateBackupFailing.md
      - alert: QuorateBackupOverdue
        # The past interval counts when the last member with a target has lost that setting.
        expr: |
          time() - max by (job) (quorate_backup_last_success_timestamp_seconds{job=~".*quorate.*"})
            > 2 * (
              max by (job) (quorate_backup_interval_seconds{job=~".*quorate.*"} > 0)
                or max by (job) (max_over_time(quorate_backup_interval_seconds{job=~".*quorate.*"}[1d]) > 0)
            )
        for: 30m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no verified backup from the last two intervals."
          description: Backups fail or hang, or the leader has no target. Run "quorate status", and save a snapshot elsewhere.
          runbook: docs/runbooks/QuorateBackupOverdue.md
      - alert: QuorateRecoveryUnconfirmed
        expr: max by (job) (quorate_recovery_unconfirmed{job=~".*quorate.*"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The recovery of {{ $labels.job }} is unconfirmed, so it stops if the former cluster returns.
          description: If the former cluster is lost, run the command that "quorate status" shows. Never confirm a drill.
          runbook: docs/runbooks/QuorateRecoveryUnconfirmed.md
      - alert: QuorateMixedVersions
        expr: count by (job) (count by (job, version) (quorate_build_info{job=~".*quorate.*"})) > 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: The members of {{ $labels.job }} run different releases.
          description: Finish the upgrade, or roll it back.
          runbook: docs/runbooks/QuorateMixedVersions.md
      - alert: QuorateAuditLinesLost
        expr: increase(quorate_audit_lost_lines_total{job=~".*quorate.*"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: The audit log of {{ $labels.instance }} has gaps.
          description: "{{ $value }} lines were lost in 5 minutes. Free space on the disk of the audit log, or give it a faster one."
          runbook: docs/runbooks/QuorateAuditLinesLost.md
      - alert: QuorateMemberCommunicationSlow
        expr: |
          histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*quorate.*"}[5m])) > 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The network from {{ $labels.instance }} to {{ $labels.To }} is slow.
          description: A round trip takes {{ $value }} s. Look at the network between the two and at the load of both.
          runbook: docs/runbooks/QuorateMemberCommunicationSlow.md
      - alert: QuorateHighNumberOfFailedProposals
        expr: rate(etcd_server_proposals_failed_total{job=~".*quorate.*"}[15m]) > 5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Writes through {{ $labels.instance }} stay without a response.
          description: "{{ $value }} proposals a second failed over 15 minutes. Check that the cluster has a leader and how fast its disks are."
          runbook: docs/runbooks/QuorateHighNumberOfFailedProposals.md
      # Without `for`, because a member with a stalled disk soon exits.
      - alert: QuorateStorageStalled
        expr: max_over_time(quorate_storage_wait_seconds{job=~".*quorate.*"}[5m]) > 5
        labels: { severity: critical }
        annotations:
          summary: The storage of {{ $labels.instance }} has stalled.
          description: The stage {{ $labels.stage }} made no progress for {{ $value }} s. Check the member's disk.
          runbook: docs/runbooks/QuorateStorageStalled.md
      - alert: QuorateHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*quorate.*"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} syncs slowly.
          description: One sync of the log in a hundred takes {{ $value }} s. Take other load off the disk, or use a faster one.
          runbook: docs/runbooks/QuorateHighFsyncDurations.md
      - alert: QuorateHighFsyncDurationsCritical
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*quorate.*"}[5m])) > 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is too slow for a member.
          description: One sync of the log in a hundred takes {{ $value }} s. Move the member to another disk.
          runbook: docs/runbooks/QuorateHighFsyncDurations.md
      - alert: QuorateHighCommitDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*quorate.*"}[1h])) > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} writes out its state slowly."
          description: A flush takes {{ $value }} s. Take other load off the disk before proposals have to wait.
          runbook: docs/runbooks/QuorateHighCommitDurations.md
      - alert: QuorateDatabaseQuotaLowSpace
        expr: |
          100 * last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*quorate.*"}[5m])
            / (last_over_time(etcd_server_quota_backend_bytes{job=~".*quorate.*"}[5m]) > 0) > 90
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The quota of {{ $labels.instance }} is nearly used up.
          description: "{{ $value }} % are used. When it is full, only requests that free space are accepted: delete keys, or raise the quota."
          runbook: docs/runbooks/QuorateDatabaseQuotaLowSpace.md
      - alert: QuorateExcessiveDatabaseGrowth
        expr: |
          predict_linear(etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*quorate.*"}[4h], 4 * 60 * 60)
            > (etcd_server_quota_backend_bytes{job=~".*quorate.*"} > 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will have used up its quota in four hours."
          description: It will hold {{ $value }} bytes then. Find the client that writes so much, or raise the quota.
          runbook: docs/runbooks/QuorateExcessiveDatabaseGrowth.md
      - alert: QuorateHistoryLowSpace
        expr: |
          100 * last_over_time(quorate_store_history_bytes{job=~".*quorate.*"}[5m])
            / (last_over_time(quorate_store_history_limit_bytes{job=~".*quorate.*"}[5m]) > 0) > 80
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The history of {{ $labels.instance }} has nearly reached its limit.
          description: "{{ $value }} % are used. Compact, and shorten --auto-compaction-retention or raise the quota."
          runbook: docs/runbooks/QuorateHistoryLowSpace.md
      - alert: QuorateClockOffset
        expr: quorate_clock_offset_seconds{job=~".*quorate.*"} > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The clock of {{ $labels.instance }} differs from those of the other members.
          description: It is off by {{ $value }} s. Repair its time synchronisation.
          runbook: docs/runbooks/QuorateClockOffset.md
      - alert: QuorateLockStuck
        expr: max by (job, namespace) (quorate_lock_contended_hold_seconds{job=~".*quorate.*"}) > 900
        labels: { severity: warning }
        annotations:
          summary: A lock in the namespace {{ $labels.namespace }} of {{ $labels.job }} has had one holder for {{ $value }} s, and others wait.
          description: The holder may hang. Find it with "quorate list locks --namespace {{ $labels.namespace }}".
          runbook: docs/runbooks/QuorateLockStuck.md
      - alert: QuorateQueueIsLong
        expr: max by (job) (quorate_queue_longest_messages{job=~".*quorate.*"}) > 10000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A queue of {{ $labels.job }} has {{ $value }} messages.
          description: Its workers do not keep up. Find it with "quorate queue list --namespace NAMESPACE", and start more workers.
          runbook: docs/runbooks/QuorateQueueIsLong.md
      - alert: QuorateDeadLetters
        expr: max by (job) (quorate_queue_dead_letters{job=~".*quorate.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The queues of {{ $labels.job }} have {{ $value }} dead letters.
          description: These messages have failed too often. Mend the cause, and then return or delete them.
          runbook: docs/runbooks/QuorateDeadLetters.md
      - alert: QuorateScheduleSkipsTicks
        expr: sum by (job) (increase(quorate_schedule_skipped_ticks_total{job=~".*quorate.*"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: A schedule of {{ $labels.job }} has skipped a tick.
          description: Its job has no worker, fails, or takes longer than its interval.
          runbook: docs/runbooks/QuorateScheduleSkipsTicks.md
      - alert: QuorateConfigClientsBehind
        expr: max by (job, namespace) (sum without (state) (quorate_config_clients_behind{job=~".*quorate.*"})) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} clients in the namespace {{ $labels.namespace }} of {{ $labels.job }} do not run the release that they should."
          description: They have failed to apply a configuration, or hang. Find them with "quorate config clients APP/ENV --namespace {{ $labels.namespace }}".
          runbook: docs/runbooks/QuorateConfigClientsBehind.md
      - alert: QuorateAlarm
        expr: max by (job, server_id, alarm_type) (etcd_debugging_server_alarms{job=~".*quorate.*"}) > 0
        labels: { severity: critical }
        annotations:
          summary: Alarm {{ $labels.alarm_type }} is raised in {{ $labels.job }}.
          description: Delete keys or compact for NOSPACE, free the disk for DISKPRESSURE, replace the member that differs for DIVERGED and CORRUPT.
          runbook: docs/runbooks/QuorateAlarm.md
