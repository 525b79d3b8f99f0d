# Tests of the alerts, for `promtool test rules`. lint-deploy.sh runs them.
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
              summary: A lock in the namespace pay of quorate has had one holder for 960 s, and others wait.
              description: The holder may hang. Find it with "quorate list locks --namespace pay".
              runbook: docs/runbooks/QuorateLockStuck.md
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
              summary: 3 clients in the namespace pay of quorate do not run the release that they should.
              description: They have failed to apply a configuration, or hang. Find them with "quorate config clients APP/ENV --namespace pay".
              runbook: docs/runbooks/QuorateConfigClientsBehind.md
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
              summary: Clients of quorate keep getting the status 401.
              description: A service may have lost its access, and run on with an old configuration. Find it in the audit log.
              runbook: docs/runbooks/QuorateRESTRequestsDenied.md
