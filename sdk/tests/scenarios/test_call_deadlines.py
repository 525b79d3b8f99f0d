"""Tests that a deadline covers the entire call.

The case where the client trusts the wrong CA is in test_access.py.
"""

import pytest
from quorate_harness import eventually

from harness.calls import UNREPEATABLE, every_call, every_stream, prepare
from harness.proxy import Action
from harness.trials import assert_unless_stalled


@pytest.mark.parametrize("session", ["open", "none"])
@pytest.mark.parametrize("action", [Action.FAIL, Action.HANG], ids=["fail", "hang"])
def test_wait_limit_is_honored_during_outage(connect, proxy, action, session):
    a = connect(via=proxy, timeout=600)
    if session == "open":
        a.pin_session()
    outage = proxy.outage(action)
    calls = [
        a.do("lock", name="x", wait=1),
        a.do("elect", name="x", value="one", wait=1),
        a.do("semaphore", name="x", limit=1, wait=1),
        a.do("barrier_wait", name="x", wait=1),
        a.do("barrier_arrive_and_wait", name="x", party="a", count=2, round=1, wait=1),
    ]
    for call in calls:
        call.fails("Unavailable", within=21)
    outage.end()
    proxy.disconnect()


@pytest.mark.parametrize("session", ["open", "none"])
def test_frozen_first_endpoint_fails_no_repeatable_call(
    each_sdk, api, cluster, session
):
    """The calls start together, so none of them knows to avoid the member."""

    def scenario(client, proxy):
        def all_succeed(name):
            name = f"{api.namespace}-{name}"
            prepare(client, name)
            client.reopen()
            if session == "open":
                client.pin_session()
            outage = proxy.outage(Action.HANG, member=cluster.members[0])
            calls = [
                (client.do(command, **fields), command, success)
                for command, fields, success in every_call(name) + every_stream(name)
                if command not in UNREPEATABLE
            ]
            ends = [(command, call.outcome(event)) for call, command, event in calls]
            outage.end()
            failures = [end for end in ends if end[1]["is"] == "error"]
            print(client.driver.sdk, failures)
            return not failures

        assert_unless_stalled(all_succeed, client, proxy, slack=3)

    each_sdk(scenario, endpoints_in_order=True)


def test_client_timeout_bounds_non_waiting_calls(connect, proxy):
    proxy.outage(Action.HANG)
    a = connect(via=proxy, timeout=1)
    a.do("counter_add", name="x", by=1).fails("Unavailable", within=15)


def test_invalid_argument_is_not_retried(connect):
    a = connect(timeout=600)
    a.do("lock", name="").fails("Invalid")
    a.do("request", method="GET", path="/v1/nowhere").fails("Problem", code="not-found")
    schedule = a.do("every", name="x", cron="61 * * * *", mode="done")
    # After a stall, the call returns as it would in an outage, and reports the error
    # through the hook instead.
    errors = eventually(
        lambda: [
            event
            for event in schedule.unread("error", "on_error")
            if "minute" in event["message"]
        ],
        "the cause",
    )
    assert errors[0]["is"] == "error" or errors[0]["at"] / 1000 > schedule.began + 1
