"""Tests that background work backs off, reports errors, and never silently stops."""

import time

import pytest
from quorate_harness import eventually

from harness.driver import data
from harness.proxy import Action


@pytest.mark.parametrize("status, code", [(401, "unauthenticated"), (502, None)])
def test_background_work_resumes_after_outage(connect, api, proxy, status, code):
    api.publish({"size": 1})
    a = connect(via=proxy, timeout=10)
    config = a.decide("config", set="shop/prod")
    config.expect("ready")
    worker = a.work("jobs")
    campaign = a.do("run_election", name="e", value="one")
    campaign.expect("leading")

    began = time.monotonic()
    outage = proxy.outage(Action.FAIL, status=status, code=code)
    proxy.disconnect()
    api.end_sessions()
    worker.expect("on_error")
    eventually(lambda: len(outage.hits) > 20, "retries")
    outage.end()
    assert len(outage.hits) < 50 + 30 * (time.monotonic() - began), "no backoff"

    campaign.expect("deposed")
    campaign.expect("leading")
    api.send("jobs", "one")
    worker.expect("message", data=data("one"))
    api.publish({"size": 2})
    config.skip_to("applied", values={"size": 2})
    api.expect("configs/shop/prod/clients", {"items.0.version": 2})


def test_background_work_can_start_during_outage(connect, api, proxy):
    outage = proxy.outage(Action.DROP_REQUEST)
    a = connect(via=proxy, timeout=3)
    campaign = a.do("run_election", name="e", value="one")
    workers = {
        "jobs": a.do("work", queue="jobs", mode="done"),
        "tick": a.do("every", name="tick", cron="0 3 1 1 *", mode="done"),
    }
    for worker in workers.values():
        worker.expect("on_error")
    outage.end()
    campaign.expect("leading")
    api.expect("schedules/tick", {"cron": "0 3 1 1 *"})
    for queue, worker in workers.items():
        api.send(queue, "2030-01-01T03:00:00.000Z")
        worker.expect("message")


def test_handler_error_is_reported(connect, api):
    a = connect()
    worker = a.work("jobs", "fail")
    api.send("jobs", "one")
    while "refused" not in worker.expect("on_error")["message"]:
        pass
    a.await_log("refused")
