"""Tests that a client gives a rollout the evidence it needs, without false failures."""

import json
import time

import pytest
from quorate_harness import eventually

from harness.following import await_report, follow, roll_out, stand_in
from harness.proxy import Action
from harness.trials import StallWatch, run_trial

REPORT = "PUT .*/clients/"


def test_running_client_reports_applying_before_apply_finishes(each_sdk, api, tmp_path):
    def scenario(client, proxy):
        gate = tmp_path / client.driver.sdk
        gate.touch()
        try:
            name, config = follow(client, api, gate=str(gate))
            await_report(api, name, 1, "applied")
            roll_out(api, name, {"block": True})
            config.expect("blocked")
            await_report(api, name, 2, "applying")
            # Simulate a liveness probe stopping the service.
            closing = client.do("close", drain=0)
            api.expect(f"configs/{name}/rollout", {"state": "rolled-back"})
        finally:
            gate.unlink()
        closing.expect("closed")

    each_sdk(scenario)


@pytest.mark.parametrize("options", [{}, {"health": True}])
def test_report_indicates_whether_client_uses_health_check(
    each_sdk, api, tmp_path, options
):
    def scenario(client, proxy):
        name, _ = follow(client, api, gate=str(tmp_path / "absent"), **options)
        await_report(api, name, 1, "applied")
        report = json.loads(proxy.matching(REPORT)[-1].body)
        assert report["has_health_check"] is bool(options)

    each_sdk(scenario)


def test_close_sends_final_report(each_sdk, api):
    """The report is slow, and `close` has to wait up to 3 s for it."""
    delay = 0.5

    def scenario(client, proxy):
        def trial(number):
            name = f"shop{number}/{client.driver.sdk}"
            api.publish({"size": 1}, name)
            with stand_in(api, name):
                roll_out(api, name, {"size": 2})
            reports = f"PUT .*/{name}/clients/"
            proxy.inject(Action.SLOW, reports, skip=1, seconds=delay)
            with StallWatch(client, proxy) as stalls:
                client.config(set=name).expect("ready", version=2)
                closing = client.do("close", drain=0)
                closed = closing.expect("closed")["at"] / 1000
            api.expect(f"configs/{name}/clients", {"items.count": 0})
            state = api.get(f"configs/{name}/rollout")["state"]
            # A stall can't explain giving up early.
            if state != "running" and closed - closing.began > 2.9:
                stalls.excuse(slack=3 - delay)
            assert state == "running"

        run_trial(trial, client)

    each_sdk(scenario)


def test_draining_client_does_not_fail_rollout(each_sdk, api, tmp_path):
    def scenario(client, proxy):
        gate = tmp_path / client.driver.sdk
        name, _ = follow(client, api, health=True, gate=str(gate))
        await_report(api, name, 1, "applied")
        term = client.do("elect", name=client.driver.sdk, value="one").held()
        closing = client.do("close", drain=600)
        term.expect("lost")
        gate.touch()
        roll_out(api, name, {"size": 2})
        api.expect(f"configs/{name}/rollout", {"selected": 1})
        term.release()
        closing.expect("closed")
        api.expect(f"configs/{name}/clients", {"items.count": 0})
        assert api.get(f"configs/{name}/rollout")["state"] == "running"
        assert all(json.loads(r.body)["version"] == 1 for r in proxy.matching(REPORT))

    each_sdk(scenario)


def test_mostly_failing_health_check_triggers_rollback(each_sdk, api, tmp_path):
    def scenario(client, proxy):
        gate = tmp_path / client.driver.sdk
        name, _ = follow(client, api, health=True, gate=str(gate))
        roll_out(api, name, {"size": 2}, canaries=[client.driver.sdk])
        await_report(api, name, 2, "applied")

        def has_failed():
            # No single run of failures lasts as long as the 10-second tolerance.
            if time.monotonic() % 6 < 4.5:
                gate.touch()
            else:
                gate.unlink(missing_ok=True)
            return any(b'"failed"' in report.body for report in proxy.matching(REPORT))

        eventually(has_failed, "the report of a failure")
        fields = {"state": "rolled-back", "stage": "canary", "failed": 1}
        api.expect(f"configs/{name}/rollout", fields)

    each_sdk(scenario)


def test_apply_timeout_is_reported_despite_late_success(each_sdk, api, tmp_path):
    def scenario(client, proxy):
        gate = tmp_path / client.driver.sdk
        gate.touch()
        name, config = follow(client, api, gate=str(gate), apply_timeout=1)
        await_report(api, name, 1, "applied")
        outage = proxy.outage(Action.FAIL, REPORT, status=429, code="x", retryable=True)
        roll_out(api, name, {"block": True})
        config.expect("blocked")
        client.await_log("did not return")
        gate.unlink()
        config.expect("applied")
        outage.end()
        api.expect(f"configs/{name}/rollout", {"failed": 1})

    each_sdk(scenario)


def test_aborted_rollout_clears_applying_status(each_sdk, api):
    def scenario(client, proxy):
        name, _ = follow(client, api)
        await_report(api, name, 1, "applied")
        slow = proxy.inject(Action.SLOW, REPORT, seconds=2)
        roll_out(api, name, {"size": 2})
        eventually(lambda: slow.hits, "the announcement")
        api.request("POST", f"configs/{name}/rollout/abort")
        eventually(lambda: b'"applied"' in proxy.matching(REPORT)[-1].body, "a result")
        await_report(api, name, 1, "applied")

    each_sdk(scenario)
