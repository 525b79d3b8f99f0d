"""A real Prometheus with the shipped rules, which are neither changed nor sped up.

Most rules fire only after their condition has held for minutes, which is longer than an
operation takes. So an alert counts for the operation in which its condition began, and
the run waits at its end until each pending alert has fired or ended.
"""

import json
import time
from pathlib import Path
from urllib.parse import urlencode

from quorate_harness import Failure, Process, eventually, fetch, reserve_port

PROMISE = "no critical alert fires"

_RULES = Path(__file__).resolve().parents[2] / "deploy/monitoring/alerts.yaml"
_INTERVAL = "5s"
# Longer than any `for` of a critical rule.
_PENDING_SECONDS_MAX = 3600


class Prometheus:
    """Runs until the end of its `with` block."""

    def __init__(self, work):
        self._targets = work / "targets.json"
        self._address = f"127.0.0.1:{reserve_port()}"
        discovery = {"files": [str(self._targets)], "refresh_interval": _INTERVAL}
        settings = {
            "global": {"scrape_interval": _INTERVAL, "evaluation_interval": _INTERVAL},
            "rule_files": [str(_RULES)],
            "scrape_configs": [{"job_name": "quorate", "file_sd_configs": [discovery]}],
        }
        (work / "prometheus.yml").write_text(json.dumps(settings))
        command = ["prometheus", f"--web.listen-address={self._address}"]
        self._process = Process(command, work / "prometheus.log", cwd=work)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._process.end()

    def scrape(self, addresses):
        """Replaces the targets, and waits until Prometheus has reached each one."""
        new = self._targets.with_suffix(".new")
        new.write_text(json.dumps([{"targets": addresses}]))
        new.replace(self._targets)
        eventually(
            lambda: (
                set(addresses) <= {up["instance"] for up, _ in self._query("up > 0")}
            ),
            "Prometheus to reach the members",
        )

    def wait_for_pending_alerts(self):
        """Waits until each critical alert that is pending now has fired or ended."""
        began_before = f"({_beginnings('pending')}) < {time.time()}"
        for labels, _ in self._query(began_before):
            print(f"waiting for the pending alert {_describe(labels)}")
        eventually(
            lambda: not self._query(began_before),
            "pending alerts to fire or end",
            within=_PENDING_SECONDS_MAX,
        )

    def fired(self):
        """Returns the critical alerts that have fired so far.

        Each is its name, its labels as text, and the Unix time when it became pending.
        """
        query = f"min_over_time(({_beginnings('firing')})[2h:{_INTERVAL}])"
        return [
            (labels["alertname"], _describe(labels), began)
            for labels, began in self._query(query)
        ]

    def _query(self, expression):
        url = f"http://{self._address}/api/v1/query?{urlencode({'query': expression})}"

        def response():
            self._process.assert_running()
            status, body = fetch("GET", url)
            if status not in (200, 503, None):
                raise Failure(f"Prometheus refuses {expression}: {body}")
            return status == 200 and json.loads(body)

        samples = eventually(response, "a response of Prometheus")["data"]["result"]
        return [(sample["metric"], float(sample["value"][1])) for sample in samples]


def _beginnings(state):
    """Returns a query for when the critical alerts in this state became pending."""
    alerts = f'ALERTS{{severity="critical", alertstate="{state}"}}'
    return f"ALERTS_FOR_STATE and ignoring (alertstate) {alerts}"


def _describe(labels):
    common = ("__name__", "job", "severity")
    return " ".join(value for name, value in labels.items() if name not in common)
