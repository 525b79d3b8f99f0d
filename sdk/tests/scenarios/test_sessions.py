"""Test how locks behave when clients, members, and connections fail.

A holder must know that it has lost a lock before its successor acquires it. The timing
of the `lost` event depends on the scheduler, so the scenarios call `check` once the
successor holds the lock.
"""

import signal
import time
from contextlib import ExitStack

import pytest
from quorate_harness import eventually

from harness.holding import hold_with_stream, session_of
from harness.proxy import SESSION_STREAM, Action
from harness.trials import Disturbed, StallWatch, run_trial


def hold_at(member, cluster, client, proxy, name):
    """Acquire a lock in a session whose stream is connected to `member`."""
    others = [each for each in cluster.members if each is not member]
    outages = [proxy.outage(Action.FAIL, member=each) for each in others]
    held = hold_with_stream(client, proxy, name)
    for outage in outages:
        outage.end()
    return held


def renew_until(api, session, condition, what):
    """Keep renewing the session on the server until `condition` is true."""

    def renew_and_check():
        api.attempt("POST", f"sessions/{session}/keepalive")
        return condition()

    eventually(renew_and_check, what)


def test_killed_holder_is_replaced(connect):
    a = connect("a", ttl=5)
    held = a.hold("x")
    a.signal(signal.SIGKILL)
    assert connect("b").hold("x").token > held.token


def test_paused_holder_detects_loss_immediately_on_resume(connect, api):
    a = connect("a", ttl=5)
    checked = a.hold("x")
    released = a.hold("y")
    a.signal(signal.SIGSTOP)
    b = connect("b")
    b.hold("x")
    successor = b.hold("y")
    checked.do("check")
    released.do("release")
    a.signal(signal.SIGCONT)
    checked.fails("LockLost")
    checked.expect("lost")
    released.fails("LockLost")
    assert api.get("locks/y")["holder"]["token"] == successor.token


def test_lock_survives_short_pause(connect):
    a = connect("a")
    b = connect("b")
    held = a.hold("x")
    a.signal(signal.SIGSTOP)
    b.decide("lock", name="x", wait=1).fails("LockHeld")
    a.signal(signal.SIGCONT)
    held.check()
    held.release()


@pytest.mark.parametrize("failure", ["kill", "stop", "leader"])
def test_lock_survives_member_failure(connect, api, cluster, proxy, failure):
    member = cluster.members[0]
    held = hold_at(member, cluster, connect("a", via=proxy, ttl=None), proxy, "x")
    waiter = connect("b").do("lock", name="x")
    api.expect("locks/x", {"waiting": 1})
    since = len(proxy.requests)
    if failure == "leader":
        cluster.leader().kill()
    else:
        getattr(member, failure)()
    proxy.await_success("keepalive", since)
    assert api.get("locks/x")["holder"]["token"] == held.token
    held.check()
    assert not waiter.unread("held")
    held.release()
    waiter.held()


def test_default_holder_survives_8_second_cluster_restart(
    programs, connect, api, cluster, new_proxy
):
    proxies = {program: new_proxy() for program in programs}
    clients = {
        proxy: connect(program.name, proxy, program, ttl=None, timeout=None)
        for program, proxy in proxies.items()
    }
    rival = connect("rival")

    def is_renewed(proxy, since):
        return any(each.status == 200 for each in proxy.matching("keepalive", since))

    def trial(number):
        names = {
            proxy: f"{each.driver.sdk}-{number}" for proxy, each in clients.items()
        }
        # The sessions open after this point, so none has an earlier deadline.
        deadline = time.monotonic() + 20
        calls = {proxy: clients[proxy].do("lock", name=names[proxy]) for proxy in names}
        waiters = {}
        for proxy, name in names.items():
            calls[proxy].held()
            waiters[proxy] = rival.do("lock", name=name)
            api.expect(f"locks/{name}", {"waiting": 1})
        # The first keepalive is due after 10 s, which puts it inside the outage.
        time.sleep(max(0, min(call.began for call in calls.values()) + 3 - time.time()))
        cluster.close()
        time.sleep(8)
        since = {proxy: len(proxy.requests) for proxy in names}
        cluster.start()
        # A keepalive may be backing off for up to 1 s when the members return.
        slack = deadline - time.monotonic() - 1
        with ExitStack() as stack:
            stalls = {
                proxy: stack.enter_context(StallWatch(client, proxy))
                for proxy, client in clients.items()
            }
            eventually(
                lambda: all(
                    calls[proxy].unread("lost") or is_renewed(proxy, since[proxy])
                    for proxy in names
                ),
                "a keepalive of each holder",
            )
        lost = [proxy for proxy, call in calls.items() if call.unread("lost")]
        for proxy in lost:
            if slack < 2:
                raise Disturbed(f"the members returned with {slack:.1f} s to spare")
            stalls[proxy].excuse(slack)
        assert not [names[proxy] for proxy in lost]
        for proxy, held in calls.items():
            holder = api.get(f"locks/{names[proxy]}")["holder"]
            assert holder["token"] == held.token
            assert api.get(f"sessions/{holder['session']}")["ttl"] == "30s"
            held.check()
            assert not waiters[proxy].unread("held")
            held.release()
            waiters[proxy].held()

    run_trial(trial, *clients.values())


def test_holder_loses_lock_without_quorum(connect, cluster):
    held = connect("a", ttl=5).hold("x")
    waiter = connect("b").do("lock", name="x")
    cluster.leader().freeze()
    cluster.running()[0].freeze()
    held.expect("lost")
    cluster.start()
    assert waiter.held().token > held.token


def test_waiter_survives_session_loss(connect, api):
    held = connect("a").hold("x")
    waiter = connect("b").do("lock", name="x")
    session = api.expect("locks/x", {"waiting": 1})["queue"][0]["session"]
    api.request("DELETE", f"sessions/{session}")
    api.expect("locks/x", {"waiting": 1})
    held.release()
    waiter.held()


def test_waiter_reconnects_silent_stream(connect, api, proxy):
    rival = api.hold("x")
    waiter = connect(via=proxy, ttl=15).do("lock", name="x")
    proxy.session_member()
    since = len(proxy.requests)
    proxy.sever()
    proxy.await_success(SESSION_STREAM, since)
    api.request("DELETE", rival)
    waiter.held()


def test_waiter_acquires_lock_without_stream(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        rival = api.hold(name)
        stream = proxy.outage(Action.FAIL, SESSION_STREAM)
        waiter = client.do("lock", name=name)
        stream.await_hit()
        api.request("DELETE", rival)
        waiter.held()

    each_sdk(scenario, ttl=9)


def test_partitioned_holder_detects_loss_before_successor_acquires(connect, proxy):
    held = hold_with_stream(connect("a", via=proxy, ttl=6), proxy)
    waiter = connect("b").do("lock", name="x")
    outage = proxy.outage(Action.HANG)
    proxy.sever()
    assert waiter.held().token > held.token
    held.do("check").fails("LockLost")
    held.expect("lost")
    outage.end()


def test_session_deletion_is_retried_after_long_outage(each_sdk, api):
    """Sessions don't expire without a quorum, so we renew the lost one to mimic
    that.
    """
    ttl = 5

    def scenario(client, proxy):
        def lose_in_outage(held, session):
            outage = proxy.outage(Action.FAIL)
            renew_until(api, session, lambda: held.unread("lost"), "the loss")
            held.do("release").fails("LockLost")
            # The client keeps retrying the delete for one TTL after the release.
            end = time.monotonic() + ttl + 2
            renew_until(api, session, lambda: time.monotonic() > end, "the last try")
            outage.end()

        def takes_its_lock_again(name):
            claim = f"PUT .*/locks/{name}/claims/"
            held = client.hold(name)
            session = session_of(proxy.matching(claim)[-1])
            lose_in_outage(held, session)
            since = len(proxy.requests)
            again = client.do("lock", name=name)

            def is_queued():
                return any(each.status == 202 for each in proxy.matching(claim, since))

            renew_until(
                api,
                session,
                lambda: again.unread("held", "error") or is_queued(),
                "the response to the new claim",
            )
            again.held().do("release")
            eventually(lambda: again.unread("released", "error"), "the release")
            opening = proxy.matching(r"PUT .*/sessions/\w+$", since)[0]
            deletions = proxy.matching(rf"DELETE .*/{session}\?lost=true$", since)
            is_repeated = any(each.arrival > opening.arrival for each in deletions)
            return is_repeated and not is_queued()

        # Retry, because after a machine stall the release may come too late to trigger
        # a delete, or the first delete may outlast the outage.
        names = (f"{client.driver.sdk}-{number}" for number in range(5))
        assert any(map(takes_its_lock_again, names))

    each_sdk(scenario, ttl=ttl)
