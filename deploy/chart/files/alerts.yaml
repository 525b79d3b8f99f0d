# Prometheus alerting rules for Quorate. Every alert calls for operator action: `description` says
# what to do, and `runbook` links to instructions for diagnosing and fixing the problem.
#
# Scrape each cluster as a separate job with "quorate" in its name. Cluster-wide rules aggregate `by
# (job)`, so you're free to add other target labels, such as a zone.
groups:
  - name: quorate
    rules:
      # Targets that drop out of service discovery have no `up` series, so no other rule would fire.
      - alert: QuorateJobMissing
        expr: |
          (
            group by (job) (last_over_time(up{job=~".*quorate.*", job!~".*-replica"}[1d]))
              unless on (job) up{job=~".*quorate.*"}
          ) or on () absent(up{job=~".*quorate.*", job!~".*-replica"})
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: Prometheus has no scrape targets for {{ or $labels.job "any Quorate cluster" }}.
          description: >-
            The cluster may be down or deleted. Run "quorate status" and check the Prometheus target
            list.
          runbook: docs/operations/runbooks.md#quoratejobmissing
      - alert: QuorateMembersDown
        expr: |
          count by (job) (up{job=~".*quorate.*"} == 0)
            or count by (job) (sum by (job, To) (rate(etcd_network_peer_sent_failures_total{job=~".*quorate.*"}[2m])) > 0.01)
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: One or more members of {{ $labels.job }} are down or unreachable.
          description: >-
            The cluster has been missing {{ $value }} of its members for 20 minutes. Restart any
            that are down, and replace any that are permanently lost.
          runbook: docs/operations/runbooks.md#quoratemembersdown
      - alert: QuorateInsufficientMembers
        expr: |
          sum by (job) (up{job=~".*quorate.*", job!~".*-replica"} == bool 1)
            < (count by (job) (up{job=~".*quorate.*", job!~".*-replica"}) + 1) / 2
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.job }} has lost quorum.
          description: >-
            Too few members are up ({{ $value }}) for the cluster to accept writes. Restart the
            missing members with their existing data directories.
          runbook: docs/operations/runbooks.md#quorateinsufficientmembers
      - alert: QuorateNoLeader
        expr: etcd_server_has_leader{job=~".*quorate.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Member {{ $labels.instance }} has no leader.
          description: >-
            The member can't serve writes or linearizable reads. Check its network connection and
            peer port, and make sure the other members are running.
          runbook: docs/operations/runbooks.md#quoratenoleader
      # Use only the leader's current revision, since followers may still be catching up. The 7-day
      # window reaches back to before any downtime. The offset is needed because members are scraped
      # at different times, so a follower's latest sample can be ahead of the leader's.
      # The first /v1 claim raises the revision again, so we check the log index too. Its window is
      # short because the index can take weeks to catch up, even after a restore.
      - alert: QuorateRevisionFell
        expr: |
          max by (job) (etcd_debugging_mvcc_current_revision{job=~".*quorate.*"} and etcd_server_is_leader{job=~".*quorate.*"} == 1)
            < max by (job) (max_over_time(etcd_debugging_mvcc_current_revision{job=~".*quorate.*"}[7d] offset 2m))
          or max by (job) (etcd_server_proposals_committed_total{job=~".*quorate.*"} and etcd_server_is_leader{job=~".*quorate.*"} == 1)
            < max by (job) (max_over_time(etcd_server_proposals_committed_total{job=~".*quorate.*"}[3h] offset 2m))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: >-
            Cluster {{ $labels.job }} has lost data.
          description: >-
            Its revision or log index has gone backward. Find out what happened to the disks, and
            consider restoring a backup from before the loss.
          runbook: docs/operations/runbooks.md#quoraterevisionfell
      - alert: QuorateHighNumberOfLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*quorate.*"}[15m])) >= 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Cluster {{ $labels.job }} is changing leaders frequently.
          description: >-
            The leader changed {{ $value }} times in the last 15 minutes. Check for slow disks,
            network latency, or CPU starvation.
          runbook: docs/operations/runbooks.md#quoratehighnumberofleaderchanges
      # Stream errors are excluded because members use Unavailable to tell clients to reconnect.
      - alert: QuorateHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum(rate(grpc_server_handled_total{job=~".*quorate.*", grpc_type="unary", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])) without (grpc_type, grpc_code)
            / sum(rate(grpc_server_handled_total{job=~".*quorate.*"}[5m])) without (grpc_type, grpc_code) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            More than 1% of {{ $labels.grpc_method }} gRPC requests are failing on
            {{ $labels.instance }}.
          description: >-
            The error rate is {{ $value }}%. Check the member's log and the gRPC status codes on the
            dashboard.
          runbook: docs/operations/runbooks.md#quoratehighnumberoffailedgrpcrequests
      # Rejected requests (rate-limited ones, for example) only trigger the warning above. The rate
      # window is much shorter than `for` so that a burst of errors during a restart won't page you.
      - alert: QuorateHighNumberOfFailedGRPCRequestsCritical
        expr: |
          100 * sum(rate(grpc_server_handled_total{job=~".*quorate.*", grpc_type="unary", grpc_code=~"Unknown|Internal|Unavailable|DataLoss|DeadlineExceeded"}[2m])) without (grpc_type, grpc_code)
            / sum(rate(grpc_server_handled_total{job=~".*quorate.*"}[2m])) without (grpc_type, grpc_code) > 5
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: >-
            More than 5% of {{ $labels.grpc_method }} gRPC requests are failing on
            {{ $labels.instance }}.
          description: >-
            The error rate is {{ $value }}%. Check the member's log and the gRPC status codes on the
            dashboard.
          runbook: docs/operations/runbooks.md#quoratehighnumberoffailedgrpcrequests
      # The excluded methods are slow by design: they block, hash a password, or scan the whole
      # store.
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
          summary: "{{ $labels.grpc_method }} gRPC requests are slow on {{ $labels.instance }}."
          description: >-
            The 99th percentile latency is {{ $value }}s. Check the member's disk, network, and
            load.
          runbook: docs/operations/runbooks.md#quorategrpcrequestsslow
      - alert: QuorateHighNumberOfFailedRESTRequests
        expr: |
          100 * sum by (job, instance) (rate(quorate_rest_requests_total{job=~".*quorate.*", code=~"5.."}[5m]))
            / sum by (job, instance) (rate(quorate_rest_requests_total{job=~".*quorate.*"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 1% of REST requests are failing on {{ $labels.instance }}.
          description: >-
            {{ $value }}% of requests to /v1 are returning 5xx errors. Check the problem codes on
            the dashboard to find the cause.
          runbook: docs/operations/runbooks.md#quoratehighnumberoffailedrestrequests
      - alert: QuorateHighNumberOfFailedRESTRequestsCritical
        expr: |
          100 * sum by (job, instance) (rate(quorate_rest_requests_total{job=~".*quorate.*", code=~"5.."}[2m]))
            / sum by (job, instance) (rate(quorate_rest_requests_total{job=~".*quorate.*"}[2m])) > 5
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than 5% of REST requests are failing on {{ $labels.instance }}.
          description: >-
            {{ $value }}% of requests to /v1 are returning 5xx errors. Check the problem codes on
            the dashboard to find the cause.
          runbook: docs/operations/runbooks.md#quoratehighnumberoffailedrestrequests
      - alert: QuorateRESTRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(quorate_rest_request_duration_seconds_bucket{job=~".*quorate.*"}[5m])
          )) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: REST requests are slow on {{ $labels.instance }}.
          description: >-
            The 99th percentile latency is {{ $value }}s, excluding intentional waits such as
            queuing for a lock. Check the member's disk, network, and load.
          runbook: docs/operations/runbooks.md#quoraterestrequestsslow
      - alert: QuorateRESTRequestsRefused
        expr: |
          100 * sum by (job, problem) (
            rate(quorate_rest_requests_total{job=~".*quorate.*", problem=~"too-many-requests|quota-exceeded"}[5m])
          ) / on (job) group_left () sum by (job) (rate(quorate_rest_requests_total{job=~".*quorate.*"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            Clients of {{ $labels.job }} are hitting rate limits or quotas ({{ $labels.problem }}).
          description: >-
            {{ $value }}% of requests to /v1 are being rejected. Find the client responsible, then
            reduce its usage or raise its limit.
          runbook: docs/operations/runbooks.md#quoraterestrequestsrefused
      # Compares the whole cluster's usage with what its members could hold without the largest. An
      # eighth of each member's connections is reserved for new clients.
      - alert: QuorateConnectionHeadroomLow
        expr: |
          (
            sum by (job) (quorate_client_stream_connections{job=~".*quorate.*"})
              > sum by (job) (quorate_client_stream_connections_limit) - max by (job) (quorate_client_stream_connections_limit)
            or sum by (job) (quorate_client_connections{job=~".*quorate.*"})
              > 7 / 8 * (sum by (job) (quorate_client_connections_limit) - max by (job) (quorate_client_connections_limit))
          ) and count by (job) (quorate_client_connections_limit) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Cluster {{ $labels.job }} would run out of connections if a member failed.
          description: Raise the connection limit, add read replicas, or look for leaked streams.
          runbook: docs/operations/runbooks.md#quorateconnectionheadroomlow
      - alert: QuorateConnectionLimitReached
        expr: rate(quorate_limit_refusals_total{job=~".*quorate.*", limit="connections"}[3m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.instance }} is rejecting connections or streams.
          description: Subscribers may be getting updates late. Check whether a member is down.
          runbook: docs/operations/runbooks.md#quorateconnectionlimitreached
      # Use an absolute rate, since one locked-out service accounts for a tiny share of all
      # requests.
      - alert: QuorateRESTRequestsDenied
        expr: sum by (job, code) (rate(quorate_rest_requests_total{job=~".*quorate.*", code=~"401|403"}[3m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Clients of {{ $labels.job }} keep getting HTTP {{ $labels.code }} errors.
          description: >-
            A service may have lost access and still be running with outdated configuration. Check
            the audit log to identify it.
          runbook: docs/operations/runbooks.md#quoraterestrequestsdenied
      - alert: QuorateCertificateExpiring
        expr: quorate_certificate_expiry_timestamp_seconds{job=~".*quorate.*"} - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            A TLS certificate on {{ $labels.instance }} has expired or will expire within 14 days.
          description: >-
            Replace {{ $labels.file }}. The member will load the new certificate without a restart.
          runbook: docs/operations/runbooks.md#quoratecertificateexpiring
      - alert: QuorateServiceTokenExpiring
        expr: max by (job) (quorate_service_tokens_expiring{job=~".*quorate.*"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A service token in {{ $labels.job }} has expired or will expire within 14 days.
          description: >-
            Run "quorate token list" to find the token. Issue a new one to the service that uses it,
            then revoke the old one.
          runbook: docs/operations/runbooks.md#quorateservicetokenexpiring
      - alert: QuorateIssuerWithoutKeys
        expr: quorate_issuers_without_keys{job=~".*quorate.*"} > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: >-
            Member {{ $labels.instance }} has no signing keys for an OIDC provider and can't verify
            its access tokens.
          description: >-
            Don't restart any other members. Run "quorate status" to identify the issuer, and check
            the member's log for the error.
          runbook: docs/operations/runbooks.md#quorateissuerwithoutkeys
      - alert: QuorateIssuersFileInvalid
        expr: quorate_issuers_file_invalid{job=~".*quorate.*"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: >-
            The token issuers file on {{ $labels.instance }} is invalid, so changes to it are being
            ignored.
          description: >-
            Check the member's log for the error, and fix the file before the member next restarts.
          runbook: docs/operations/runbooks.md#quorateissuersfileinvalid
      - alert: QuorateBackupFailing
        expr: quorate_backup_failed{job=~".*quorate.*"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Backups are failing on {{ $labels.instance }}.
          description: >-
            Run "quorate status" or check the member's log to find the cause. The member will keep
            retrying automatically.
          runbook: docs/operations/runbooks.md#quoratebackupfailing
      - alert: QuorateBackupOverdue
        # If the backup target has been removed from every member, fall back to the previous
        # interval.
        expr: |
          time() - max by (job) (quorate_backup_last_success_timestamp_seconds{job=~".*quorate.*"})
            > 2 * (
              max by (job) (quorate_backup_interval_seconds{job=~".*quorate.*"} > 0)
                or max by (job) (max_over_time(quorate_backup_interval_seconds{job=~".*quorate.*"}[1d]) > 0)
            )
        for: 30m
        labels: { severity: critical }
        annotations:
          summary: >-
            Cluster {{ $labels.job }} hasn't completed a verified backup in more than two backup
            intervals.
          description: >-
            Backups are failing or hanging, or the leader has no backup target configured. Run
            "quorate status" to find the cause, and save a snapshot to another location in the
            meantime.
          runbook: docs/operations/runbooks.md#quoratebackupoverdue
      - alert: QuorateRecoveryUnconfirmed
        expr: max by (job) (quorate_recovery_unconfirmed{job=~".*quorate.*"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: >-
            Cluster {{ $labels.job }} has an unconfirmed recovery and will stop if the original
            cluster comes back.
          description: >-
            If the original cluster is permanently lost, confirm the recovery with the command shown
            by "quorate status". Never confirm a recovery during a drill.
          runbook: docs/operations/runbooks.md#quoraterecoveryunconfirmed
      - alert: QuorateMixedVersions
        expr: count by (job) (count by (job, version) (quorate_build_info{job=~".*quorate.*"})) > 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: Members of {{ $labels.job }} are running different Quorate versions.
          description: Finish the upgrade or roll it back.
          runbook: docs/operations/runbooks.md#quoratemixedversions
      - alert: QuorateAuditLinesLost
        expr: increase(quorate_audit_lost_lines_total{job=~".*quorate.*"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.instance }} is dropping audit log entries.
          description: >-
            The member dropped {{ $value }} entries in the last 5 minutes. Free up space on the
            audit log's disk, or move the log to a faster one.
          runbook: docs/operations/runbooks.md#quorateauditlineslost
      - alert: QuorateMemberCommunicationSlow
        expr: |
          histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*quorate.*"}[5m])) > 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Network latency from {{ $labels.instance }} to member {{ $labels.To }} is high.
          description: >-
            The 99th percentile round-trip time is {{ $value }}s. Check the network between the two
            members and the load on each.
          runbook: docs/operations/runbooks.md#quoratemembercommunicationslow
      - alert: QuorateHighNumberOfFailedProposals
        expr: rate(etcd_server_proposals_failed_total{job=~".*quorate.*"}[15m]) > 5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Writes sent to {{ $labels.instance }} are failing to complete.
          description: >-
            Over the last 15 minutes, {{ $value }} Raft proposals per second failed. Make sure the
            cluster has a leader, and check for slow disks.
          runbook: docs/operations/runbooks.md#quoratehighnumberoffailedproposals
      # Fire immediately (no `for`), since a member exits soon after its disk stalls.
      - alert: QuorateStorageStalled
        expr: max_over_time(quorate_storage_wait_seconds{job=~".*quorate.*"}[5m]) > 5
        labels: { severity: critical }
        annotations:
          summary: Storage has stalled on {{ $labels.instance }}.
          description: >-
            The "{{ $labels.stage }}" stage made no progress for {{ $value }}s. Check the member's
            disk.
          runbook: docs/operations/runbooks.md#quoratestoragestalled
      - alert: QuorateHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*quorate.*"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Disk syncs are slow on {{ $labels.instance }}.
          description: >-
            The 99th percentile fsync latency for the write-ahead log is {{ $value }}s. Move other
            workloads off the disk, or switch to a faster one.
          runbook: docs/operations/runbooks.md#quoratehighfsyncdurations
      - alert: QuorateHighFsyncDurationsCritical
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*quorate.*"}[5m])) > 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: Disk syncs are critically slow on {{ $labels.instance }}.
          description: >-
            The 99th percentile fsync latency for the write-ahead log is {{ $value }}s, which is too
            slow to run a member. Move the member to a faster disk.
          runbook: docs/operations/runbooks.md#quoratehighfsyncdurations
      - alert: QuorateHighCommitDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*quorate.*"}[1h])) > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.instance }} is slow to flush its state to disk.
          description: >-
            The 99th percentile flush time is {{ $value }}s. Move other workloads off the disk
            before this starts to delay writes.
          runbook: docs/operations/runbooks.md#quoratehighcommitdurations
      - alert: QuorateDatabaseQuotaLowSpace
        expr: |
          100 * last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*quorate.*"}[5m])
            / (last_over_time(etcd_server_quota_backend_bytes{job=~".*quorate.*"}[5m]) > 0) > 90
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: Member {{ $labels.instance }} is close to its storage quota.
          description: >-
            {{ $value }}% of the quota is in use. Once it's full, the cluster will only accept
            writes that free up space. Delete keys or raise the quota.
          runbook: docs/operations/runbooks.md#quoratedatabasequotalowspace
      - alert: QuorateExcessiveDatabaseGrowth
        expr: |
          predict_linear(etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*quorate.*"}[4h], 4 * 60 * 60)
            > (etcd_server_quota_backend_bytes{job=~".*quorate.*"} > 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            Member {{ $labels.instance }} is on track to exceed its storage quota within 4 hours.
          description: >-
            At the current rate, the store will reach {{ $value }} bytes in 4 hours. Find the client
            that's driving the growth, or raise the quota.
          runbook: docs/operations/runbooks.md#quorateexcessivedatabasegrowth
      - alert: QuorateHistoryLowSpace
        expr: |
          100 * last_over_time(quorate_store_history_bytes{job=~".*quorate.*"}[5m])
            / (last_over_time(quorate_store_history_limit_bytes{job=~".*quorate.*"}[5m]) > 0) > 80
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: Key history on {{ $labels.instance }} is close to its size limit.
          description: >-
            The history is at {{ $value }}% of its limit. Run a compaction now, then shorten
            --auto-compaction-retention or raise the quota.
          runbook: docs/operations/runbooks.md#quoratehistorylowspace
      - alert: QuorateClockOffset
        expr: quorate_clock_offset_seconds{job=~".*quorate.*"} > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The clock on {{ $labels.instance }} is out of sync with the rest of the cluster.
          description: The clock is off by {{ $value }}s. Fix time synchronization on that machine.
          runbook: docs/operations/runbooks.md#quorateclockoffset
      - alert: QuorateLockStuck
        expr: max by (job, namespace) (quorate_lock_contended_hold_seconds{job=~".*quorate.*"}) > 900
        labels: { severity: warning }
        annotations:
          summary: >-
            A lock in namespace {{ $labels.namespace }} on {{ $labels.job }} has been held for
            {{ $value }}s, and other clients are waiting for it.
          description: >-
            The lock holder may be stuck. Run "quorate list locks --namespace
            {{ $labels.namespace }}" to identify it.
          runbook: docs/operations/runbooks.md#quoratelockstuck
      # A namespace's series only appears with its first loss, which increase() can't see.
      - alert: QuorateLocksLost
        expr: >-
          sum by (job, namespace, cause) (
            (quorate_claims_lost_total{job=~".*quorate.*"} unless quorate_claims_lost_total{job=~".*quorate.*"} offset 10m)
            or increase(quorate_claims_lost_total{job=~".*quorate.*"}[10m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: >-
            Clients in namespace {{ $labels.namespace }} on {{ $labels.job }} lost locks in the last
            10 minutes ({{ $labels.cause }}).
          description: >-
            Their work may have been interrupted. Run "quorate history --namespace
            {{ $labels.namespace }}" to see which locks were lost and who held them.
          runbook: docs/operations/runbooks.md#quoratelockslost
      - alert: QuorateQueueIsLong
        expr: max by (job) (quorate_queue_longest_messages{job=~".*quorate.*"}) > 10000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A queue in {{ $labels.job }} has a backlog of {{ $value }} messages.
          description: >-
            Workers aren't keeping up. Run "quorate queue list --namespace NAMESPACE" to find the
            queue, then add more workers.
          runbook: docs/operations/runbooks.md#quoratequeueislong
      - alert: QuorateDeadLetters
        expr: max by (job) (quorate_queue_dead_letters{job=~".*quorate.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Queues in {{ $labels.job }} contain dead letters ({{ $value }} in total).
          description: >-
            Dead letters are messages that failed too many times. Fix the cause, then requeue or
            delete them.
          runbook: docs/operations/runbooks.md#quoratedeadletters
      - alert: QuorateScheduleSkipsTicks
        expr: sum by (job) (increase(quorate_schedule_skipped_ticks_total{job=~".*quorate.*"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: A schedule in {{ $labels.job }} skipped a run in the last hour.
          description: >-
            Check whether the scheduled job has no workers, is failing, or takes longer than its
            interval.
          runbook: docs/operations/runbooks.md#quoratescheduleskipsticks
      - alert: QuorateConfigClientsBehind
        expr: max by (job, namespace) (sum without (state) (quorate_config_clients_behind{job=~".*quorate.*"})) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: >-
            Configuration clients in namespace {{ $labels.namespace }} on {{ $labels.job }} aren't
            running the expected release ({{ $value }} affected).
          description: >-
            The clients either failed to apply a configuration release or are stuck. Run "quorate
            config clients APP/ENV --namespace {{ $labels.namespace }}" to find them.
          runbook: docs/operations/runbooks.md#quorateconfigclientsbehind
      - alert: QuorateAlarm
        expr: max by (job, server_id, alarm_type) (etcd_debugging_server_alarms{job=~".*quorate.*"}) > 0
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.job }} has an active {{ $labels.alarm_type }} alarm.
          description: >-
            For NOSPACE, delete keys or run a compaction. For DISKPRESSURE, free up disk space. For
            DIVERGED or CORRUPT, follow the runbook, and don't delete any data directory.
          runbook: docs/operations/runbooks.md#quoratealarm
