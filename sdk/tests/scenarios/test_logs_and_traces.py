"""Test that a client's activity shows up in its logs, state hook, and traces."""

from harness.proxy import Action

TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"


def test_lost_lock_is_logged(connect, api):
    a = connect(ttl=None)
    held = a.hold("nightly")
    api.break_lock("nightly")
    held.expect("lost")
    a.await_log("nightly", "lost")


def test_long_wait_on_same_process_holder_is_logged(each_sdk):
    def scenario(client, _proxy):
        name = f"nested-{client.driver.sdk}"
        client.hold(name)
        client.do("lock", name=name)
        client.await_log("still waiting for lock", name, "it is held in this process")
        assert "reentrant" not in client.log()

    each_sdk(scenario, ttl=15)


def test_failover_is_logged_with_its_reason(connect, proxy):
    a = connect(via=proxy)
    fault = proxy.inject(Action.FAIL, "counters", status=502)
    a.do("counter_get", name="x").expect("counter")
    a.await_log(proxy.address(fault.await_hit().member), "502")


def test_client_state_tracks_session_health(connect, api, proxy):
    a = connect(via=proxy)
    a.hold("x")
    a.opening.skip_to("state", state="connected")
    outage = proxy.outage(Action.FAIL)
    a.do("counter_get", name="x")
    a.opening.skip_to("state", state="suspended")
    outage.end()
    a.opening.skip_to("state", state="connected")
    api.end_sessions()
    # The stream may stay down until the next keepalive, but making a claim also reveals
    # the loss.
    a.do("lock", name="y")
    a.opening.skip_to("state", state="lost")


def test_requests_propagate_caller_trace_context(connect, proxy):
    a = connect(via=proxy, fresh=True, traceparent=f"00-{TRACE_ID}-00f067aa0ba902b7-01")
    a.hold("x")
    a.do("counter_add", name="x", by=1).expect("counter")
    for pattern in ("locks/x/claims", "counters/x"):
        assert TRACE_ID in proxy.matching(pattern)[0].headers.get("traceparent", "")
