"""Test that streams and waiting calls fail over along with the session."""

import pytest
from quorate_harness import eventually

from harness.driver import data
from harness.proxy import SESSION_STREAM, Action
from harness.trials import Disturbed, StallWatch, run_trial


def test_all_waiting_calls_fail_over_from_paused_member(connect, api, proxy):
    api.publish({"size": 1})
    rival = api.request("POST", "locks/x/claims", {"ttl": "300s"})
    a = connect(via=proxy, ttl=10)
    config = a.config()
    config.expect("ready")
    worker = a.work("jobs")
    waiter = a.do("lock", name="x")
    barrier = a.do("barrier_wait", name="schema")
    watch = a.do("kv_watch", prefix=api.namespace)
    api.expect("locks/x", {"waiting": 1})
    streams = [proxy.await_success(each) for each in ("/watch", "configs/.*/events")]
    eventually(lambda: proxy.pending("queues/jobs/claims"), "an open poll")

    member = proxy.session_member()
    member.freeze()
    eventually(lambda: proxy.session_member() is not member, "the session's move")
    # The streams must close without waiting for their own timeouts. We don't check how
    # quickly they reconnect, since that depends on the machine's load.
    eventually(
        lambda: not any(each.is_open and each.member is member for each in streams),
        "the end of the streams at the paused member",
        within=5,
    )
    api.publish({"size": 2})
    api.send("jobs", "one")
    api.request("DELETE", f"sessions/{rival['session']}")
    api.request("PUT", "barriers/schema/parties/migration", {"count": 1})
    api.request("PUT", f"/v1/kv/{api.namespace}", b"new")

    config.skip_to("applied", values={"size": 2})
    worker.expect("message", data=data("one"))
    barrier.expect("passed")
    watch.expect("change", data=data("new"))
    # If the client lost its session, its old claim has to expire first.
    waiter.held()


def test_every_stream_asks_for_slow_heartbeats(each_sdk, api):
    api.publish({"size": 1})
    api.hold("x")

    def scenario(client, proxy):
        client.config().expect("ready")
        client.do("lock", name="x")
        client.do("kv_watch", prefix=f"/{api.namespace}/keys/")
        client.do("observe", name="e")
        client.do("observe_group", name="g")
        client.do("events", path="elections/raw/events")
        for stream in (
            "configs/.*/events",
            SESSION_STREAM,
            "/watch",
            "elections/e/events",
            "groups/g/events",
            "elections/raw/events",
        ):
            headers = proxy.await_success(stream).headers
            assert headers.get("quorate-heartbeat") == "10s", stream

    each_sdk(scenario)


def test_client_fails_over_on_http_500(connect, proxy):
    a = connect(via=proxy)
    a.do("counter_add", name="x", by=1).expect("counter", value=1)
    proxy.outage(Action.FAIL, status=500, member=proxy.requests[-1].member)
    a.do("counter_add", name="x", by=1).expect("counter", value=2)


def test_closed_idle_connection_does_not_trigger_failover(each_sdk):
    """A proxy can close an idle connection just as the client sends a request on it."""

    def scenario(client, proxy):
        name = client.driver.sdk

        def add():
            return client.do("counter_add", name=name, by=1).expect("counter")["value"]

        def trial(_number):
            with StallWatch(client, proxy) as stalls:
                value = add()
                since = len(proxy.requests)
                drop = proxy.inject(Action.DROP_REQUEST, "counters")
                assert add() == value + 1
            if not drop.hits[0].is_on_reused_connection:
                raise Disturbed("the connection hadn't returned to the pool yet")
            members = {each.member for each in proxy.requests[since:]}
            if len(members) != 1:
                stalls.excuse(slack=3)
            assert len(members) == 1

        run_trial(trial, client)

    each_sdk(scenario)


@pytest.mark.parametrize(
    ("ending", "moves"),
    [
        pytest.param('{"event":"cu', False, id="partial-line"),
        pytest.param('{"event":"cut","id":"9"}', False, id="missing-newline"),
        pytest.param('{"event":"cu\n', True, id="invalid-json"),
    ],
)
def test_stream_resumes_after_bad_line(each_sdk, ending, moves):
    """An unterminated line counts as `closed`, and an invalid one as `broken`."""
    path = "elections/e/events"
    bodies = ['{"event":"first","id":"1"}\n' + ending, '{"event":"second","id":"2"}\n']

    def scenario(client, proxy):
        for body in bodies:
            proxy.inject(Action.FAIL, path, status=200, stream=body)
        stream = client.do("events", path=path)
        stream.expect("event", event="first")
        stream.expect("event", event="second")
        first, second, *_ = proxy.matching(path)
        assert second.headers["last-event-id"] == "1"
        assert (second.member is not first.member) == moves

    each_sdk(scenario)
