# Tests the alerts with `promtool test rules`. lint-deploy.sh runs this file.
rule_files: [../deploy/monitoring/alerts.yaml]
tests:
  - name: a stuck lock alerts once for its namespace, with the oldest age that a member knows
    interval: 1m
    input_series:
      - series: quorate_lock_contended_hold_seconds{job="quorate", instance="a", namespace="pay"}
        values: 900 960
      - series: quorate_lock_contended_hold_seconds{job="quorate", instance="b", namespace="pay"}
        values: 870 930
      - series: quorate_lock_contended_hold_seconds{job="quorate", instance="a", namespace="shop"}
        values: 0 60
      - series: quorate_lock_contended_hold_seconds{job="quorate", instance="a", namespace="_other"}
        values: 0 0
    alert_rule_test:
      - { eval_time: 0m, alertname: QuorateLockStuck, exp_alerts: [] }
      - eval_time: 1m
        alertname: QuorateLockStuck
        exp_alerts:
          - exp_labels: { job: quorate, namespace: pay, severity: warning }
            exp_annotations:
              summary: >-
                A lock in namespace pay on quorate has been held for 960s, and other clients are
                waiting for it.
              description: >-
                The lock holder may be stuck. Run "quorate list locks --namespace pay" to identify
                it.
              runbook: docs/operations/runbooks.md#quoratelockstuck
  - name: lost locks alert for ten minutes, including the first ones in a namespace
    interval: 1m
    input_series:
      - series: quorate_claims_lost_total{job="quorate", instance="a", namespace="_other", cause="expired"}
        values: 0x50
      - series: quorate_claims_lost_total{job="quorate", instance="a", namespace="pay", cause="expired"}
        values: _x15 40x14 41x20
    alert_rule_test:
      - { eval_time: 14m, alertname: QuorateLocksLost, exp_alerts: [] }
      - eval_time: 15m
        alertname: QuorateLocksLost
        exp_alerts: &locks-lost
          - exp_labels: { job: quorate, namespace: pay, cause: expired, severity: warning }
            exp_annotations:
              summary: Clients in namespace pay on quorate lost locks in the last 10 minutes (expired).
              description: >-
                Their work may have been interrupted. Run "quorate history --namespace pay" to see
                which locks were lost and who held them.
              runbook: docs/operations/runbooks.md#quoratelockslost
      - { eval_time: 28m, alertname: QuorateLocksLost, exp_alerts: [] }
      - { eval_time: 31m, alertname: QuorateLocksLost, exp_alerts: *locks-lost }
      - { eval_time: 45m, alertname: QuorateLocksLost, exp_alerts: [] }
  - name: clients that stay behind alert once for their namespace, also if their state changes; a short delay does not
    interval: 1m
    input_series:
      - series: quorate_config_clients_behind{job="quorate", instance="a", namespace="pay", state="failed"}
        values: 0x4 2x15
      - series: quorate_config_clients_behind{job="quorate", instance="a", namespace="pay", state="outdated"}
        values: 3x4 1x15
      - series: quorate_config_clients_behind{job="quorate", instance="b", namespace="pay", state="failed"}
        values: 2x20
      - series: quorate_config_clients_behind{job="quorate", instance="a", namespace="shop", state="outdated"}
        values: 9x9 0x10
    alert_rule_test:
      - { eval_time: 14m, alertname: QuorateConfigClientsBehind, exp_alerts: [] }
      - eval_time: 15m
        alertname: QuorateConfigClientsBehind
        exp_alerts:
          - exp_labels: { job: quorate, namespace: pay, severity: warning }
            exp_annotations:
              summary: >-
                Configuration clients in namespace pay on quorate aren't running the expected
                release (3 affected).
              description: >-
                The clients either failed to apply a configuration release or are stuck. Run
                "quorate config clients APP/ENV --namespace pay" to find them.
              runbook: docs/operations/runbooks.md#quorateconfigclientsbehind
  - name: one locked-out client alerts in a busy cluster, also if it changes its member; a burst of denials does not
    interval: 1m
    input_series:
      - series: quorate_rest_requests_total{job="quorate", instance="a", code="200"}
        values: 0+600000x20
      - series: quorate_rest_requests_total{job="quorate", instance="a", code="401"}
        values: 0+1x8 8x11
      - series: quorate_rest_requests_total{job="quorate", instance="b", code="401"}
        values: 0x8 1+1x11
      - series: quorate_rest_requests_total{job="quorate", instance="a", code="403"}
        values: 0+1000x5 5000x14
    alert_rule_test:
      - { eval_time: 14m, alertname: QuorateRESTRequestsDenied, exp_alerts: [] }
      - eval_time: 17m
        alertname: QuorateRESTRequestsDenied
        exp_alerts:
          - exp_labels: { job: quorate, code: "401", severity: warning }
            exp_annotations:
              summary: Clients of quorate keep getting HTTP 401 errors.
              description: >-
                A service may have lost access and still be running with outdated configuration.
                Check the audit log to identify it.
              runbook: docs/operations/runbooks.md#quoraterestrequestsdenied
  - name: each vanished job pages once, also beside another cluster; vanished replicas do not
    interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x5 stale
      - series: up{job="quorate-test", instance="b"}
        values: 1x15 stale
      - series: up{job="quorate-replica", instance="c"}
        values: 1x5 stale
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="QuorateJobMissing", job="quorate"}'
            value: 1
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="QuorateJobMissing", job="quorate"}'
            value: 1
          - labels: '{alertname="QuorateJobMissing", job="quorate-test"}'
            value: 1
  - name: a job with a name that the rules ignore pages
    interval: 1m
    input_series:
      - series: up{job="pods", instance="a"}
        values: 1x5
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="QuorateJobMissing"}'
            value: 1
  - name: with zone labels, one lost member warns, two page, and each alert fires once
    interval: 1m
    input_series:
      - series: up{job="quorate", instance="a", zone="a"}
        values: 1x30
      - series: up{job="quorate", instance="b", zone="b"}
        values: 1x24 0x5
      - series: up{job="quorate", instance="c", zone="c"}
        values: 0x30
      - series: etcd_server_leader_changes_seen_total{job="quorate", instance="a", zone="a"}
        values: 0x15 1+1x14
      - series: etcd_server_leader_changes_seen_total{job="quorate", instance="b", zone="b"}
        values: 0x15 1+1x14
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples:
          - labels: '{alertname="QuorateMembersDown", job="quorate"}'
            value: 1
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="QuorateMembersDown", job="quorate"}'
            value: 1
          - labels: '{alertname="QuorateInsufficientMembers", job="quorate"}'
            value: 1
          - labels: '{alertname="QuorateHighNumberOfLeaderChanges", job="quorate"}'
            value: 1
  - name: a member that is no target any more is down if its peers miss it
    interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x30
      - series: etcd_network_peer_sent_failures_total{job="quorate", instance="a", To="c"}
        values: 0+60x30
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="QuorateMembersDown", job="quorate"}'
            value: 1
  - name: a slow put pages; password hashing and waiting do not
    interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="Put", le="0.25"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="Put", le="+Inf"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="Authenticate", le="0.25"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="Authenticate", le="+Inf"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="UserAdd", le="0.25"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="UserAdd", le="+Inf"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="UserChangePassword", le="0.25"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="UserChangePassword", le="+Inf"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="Lock", le="0.25"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="Lock", le="+Inf"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="Campaign", le="0.25"}
        values: 0+1x30
      - series: grpc_server_handling_seconds_bucket{job="quorate", instance="a", grpc_type="unary", grpc_method="Campaign", le="+Inf"}
        values: 0+1x30
    promql_expr_test:
      - expr: count by (severity, grpc_method) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 30m
        exp_samples:
          - labels: '{severity="critical", grpc_method="Put"}'
            value: 1
  - name: lasting failures page, a rate limit warns, and restarts and reconnecting watches do neither
    interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x30
      - series: grpc_server_handled_total{job="quorate", instance="a", grpc_type="unary", grpc_method="Put", grpc_code="Unavailable"}
        values: 0+1x30
      - series: grpc_server_handled_total{job="quorate", instance="a", grpc_type="unary", grpc_method="Range", grpc_code="ResourceExhausted"}
        values: 0+1x30
      - series: grpc_server_handled_total{job="quorate", instance="a", grpc_type="unary", grpc_method="Txn", grpc_code="Unavailable"}
        values: 0x5 1 2 3x22
      - series: grpc_server_handled_total{job="quorate", instance="a", grpc_type="bidi_stream", grpc_method="Watch", grpc_code="Unavailable"}
        values: 0+1x30
      - series: quorate_rest_requests_total{job="quorate", instance="a", code="503"}
        values: 0x5 1 2 3x22
    promql_expr_test:
      - expr: count by (severity, grpc_method) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 30m
        exp_samples:
          - labels: '{severity="critical", grpc_method="Put"}'
            value: 1
          - labels: '{severity="warning", grpc_method="Put"}'
            value: 1
          - labels: '{severity="warning", grpc_method="Range"}'
            value: 1
  - name: the revision does not fall when members restart, lag, join or are replaced
    interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x30
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="restarts"}
        values: 100+10x5 stale _x4 120 220+10x18
      - series: etcd_server_is_leader{job="quorate", instance="restarts"}
        values: 1x5 stale _x4 0 1x18
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="lags"}
        values: 50x30
      - series: etcd_server_is_leader{job="quorate", instance="lags"}
        values: 0x30
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="replaced"}
        values: 105+10x5 stale _x8 1x5 315+10x9
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="joins"}
        values: _x20 1x5 365+10x4
    promql_expr_test:
      - expr: count by (alertname, job) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 30m
        exp_samples: []
  - name: an empty cluster on new machines pages after hours of downtime, until its revision is raised
    interval: 5m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x40
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="old", zone="a"}
        values: 42x2 stale
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="new", zone="b"}
        values: _x30 3x4 12630892652001x5
      - series: etcd_server_is_leader{job="quorate", instance="new", zone="b"}
        values: _x30 1x10
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 149m
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 152m
        exp_samples:
          - labels: '{alertname="QuorateRevisionFell", job="quorate"}'
            value: 1
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 176m
        exp_samples: []
  - name: rolled-back volumes page, although a member with the former data still runs
    interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x30
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="a"}
        values: 900x5 500+10x9
      - series: etcd_server_is_leader{job="quorate", instance="a"}
        values: 1x15
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="b"}
        values: 900x15
      - series: etcd_server_is_leader{job="quorate", instance="b"}
        values: 0x15
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - labels: '{alertname="QuorateRevisionFell", job="quorate"}'
            value: 1
  - name: rolled-back volumes page, although a claim has raised the revision
    interval: 1m
    input_series:
      - series: up{job="quorate", instance="a"}
        values: 1x30
      - series: etcd_debugging_mvcc_current_revision{job="quorate", instance="a"}
        values: 12630892652001x5 12630992652001x9
      - series: etcd_server_proposals_committed_total{job="quorate", instance="a"}
        values: 900x5 500+10x9
      - series: etcd_server_is_leader{job="quorate", instance="a"}
        values: 1x15
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - labels: '{alertname="QuorateRevisionFell", job="quorate"}'
            value: 1
  - name: connections alert if the survivors of a failure couldn't hold them, except on a single member
    interval: 1m
    input_series:
      - series: quorate_client_stream_connections{job="quorate-streams", instance="a"}
        values: 41x20
      - series: quorate_client_stream_connections_limit{job="quorate-streams", instance="a"}
        values: 60x20
      - series: quorate_client_stream_connections{job="quorate-streams", instance="b"}
        values: 41x20
      - series: quorate_client_stream_connections_limit{job="quorate-streams", instance="b"}
        values: 60x20
      - series: quorate_client_stream_connections{job="quorate-streams", instance="c"}
        values: 41x20
      - series: quorate_client_stream_connections_limit{job="quorate-streams", instance="c"}
        values: 60x20
      - series: quorate_client_connections{job="quorate-streams", instance="a"}
        values: 41x20
      - series: quorate_client_connections_limit{job="quorate-streams", instance="a"}
        values: 90x20
      - series: quorate_client_connections{job="quorate-streams", instance="b"}
        values: 41x20
      - series: quorate_client_connections_limit{job="quorate-streams", instance="b"}
        values: 90x20
      - series: quorate_client_connections{job="quorate-streams", instance="c"}
        values: 41x20
      - series: quorate_client_connections_limit{job="quorate-streams", instance="c"}
        values: 90x20
      - series: quorate_client_connections{job="quorate-idle", instance="a"}
        values: 53x20
      - series: quorate_client_connections_limit{job="quorate-idle", instance="a"}
        values: 90x20
      - series: quorate_client_connections{job="quorate-idle", instance="b"}
        values: 53x20
      - series: quorate_client_connections_limit{job="quorate-idle", instance="b"}
        values: 90x20
      - series: quorate_client_connections{job="quorate-idle", instance="c"}
        values: 53x20
      - series: quorate_client_connections_limit{job="quorate-idle", instance="c"}
        values: 90x20
      - series: quorate_client_stream_connections{job="quorate-fits", instance="a"}
        values: 40x20
      - series: quorate_client_stream_connections_limit{job="quorate-fits", instance="a"}
        values: 60x20
      - series: quorate_client_stream_connections{job="quorate-fits", instance="b"}
        values: 40x20
      - series: quorate_client_stream_connections_limit{job="quorate-fits", instance="b"}
        values: 60x20
      - series: quorate_client_stream_connections{job="quorate-fits", instance="c"}
        values: 40x20
      - series: quorate_client_stream_connections_limit{job="quorate-fits", instance="c"}
        values: 60x20
      - series: quorate_client_connections{job="quorate-fits", instance="a"}
        values: 52x20
      - series: quorate_client_connections_limit{job="quorate-fits", instance="a"}
        values: 90x20
      - series: quorate_client_connections{job="quorate-fits", instance="b"}
        values: 52x20
      - series: quorate_client_connections_limit{job="quorate-fits", instance="b"}
        values: 90x20
      - series: quorate_client_connections{job="quorate-fits", instance="c"}
        values: 52x20
      - series: quorate_client_connections_limit{job="quorate-fits", instance="c"}
        values: 90x20
      - series: quorate_client_connections{job="quorate-single", instance="a"}
        values: 5x20
      - series: quorate_client_connections_limit{job="quorate-single", instance="a"}
        values: 90x20
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertname=~"QuorateConn.*", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - labels: '{alertname="QuorateConnectionHeadroomLow", job="quorate-streams"}'
            value: 1
          - labels: '{alertname="QuorateConnectionHeadroomLow", job="quorate-idle"}'
            value: 1
  - name: a member that keeps rejecting streams alerts; one burst or another limit does not
    interval: 1m
    input_series:
      - series: quorate_limit_refusals_total{job="quorate", instance="a", limit="connections"}
        values: 0+10x10
      - series: quorate_limit_refusals_total{job="quorate", instance="b", limit="connections"}
        values: 0 500x9
      - series: quorate_limit_refusals_total{job="quorate", instance="c", limit="backlog"}
        values: 0+10x10
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateConnectionLimitReached
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, limit: connections, severity: warning }
            exp_annotations:
              summary: Member a is rejecting connections or streams.
              description: Subscribers may be getting updates late. Check whether a member is down.
              runbook: docs/operations/runbooks.md#quorateconnectionlimitreached
