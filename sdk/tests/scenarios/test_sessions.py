"""Locks while clients, members and connections fail.

A holder must know of a loss before its successor holds. The time of the event `lost`
depends on the scheduler, so the scenarios call `check` when the successor holds.
"""

import signal

import pytest

from harness.holding import hold_with_stream
from harness.proxy import Action


def hold_at(member, cluster, client, proxy, name):
    """Holds a lock in a session whose stream is open at this member."""
    others = [each for each in cluster.members if each is not member]
    outages = [proxy.outage(Action.FAIL, member=each) for each in others]
    held = hold_with_stream(client, proxy, name)
    for outage in outages:
        outage.end()
    return held


def test_killed_holder_is_replaced_before_its_ttl(connect, proxy):
    a = connect("a", via=proxy, disconnect_grace=3)
    held = hold_with_stream(a, proxy)
    a.signal(signal.SIGKILL)
    assert connect("b").hold("x").token > held.token


def test_paused_holder_knows_its_loss_at_once(connect, api):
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


def test_short_pause_keeps_the_lock(connect):
    a = connect("a")
    b = connect("b")
    held = a.hold("x")
    a.signal(signal.SIGSTOP)
    b.decide("lock", name="x", wait=1).fails("LockHeld")
    a.signal(signal.SIGCONT)
    held.check()
    held.release()


@pytest.mark.parametrize("failure", ["kill", "terminate", "leader", "restart-all"])
def test_lock_survives_member_failure(connect, api, cluster, new_proxy, failure):
    # A keepalive comes after a third of the TTL, and a stall as long loses no lock.
    ttl = 60 if failure == "restart-all" else 30
    member = cluster.members[0]
    rival = connect("rival")
    locks = []
    for name, grace in [("default", None), ("grace", ttl)]:
        proxy = new_proxy()
        client = connect(name, via=proxy, ttl=ttl, disconnect_grace=grace)
        held = hold_at(member, cluster, client, proxy, name)
        locks.append((name, proxy, held, rival.do("lock", name=name)))
        api.expect(f"locks/{name}", {"waiting": 1})
    since = {name: len(proxy.requests) for name, proxy, _, _ in locks}
    if failure == "restart-all":
        cluster.close()
        cluster.start()
    elif failure == "leader":
        cluster.leader().kill()
    else:
        getattr(member, failure)()
    for name, proxy, held, waiter in locks:
        proxy.await_success("keepalive", since[name])
        assert api.get(f"locks/{name}")["holder"]["token"] == held.token
        held.check()
        assert not waiter.unread("held")
        held.release()
        waiter.held()


def test_holder_gives_up_without_a_quorum(connect, cluster):
    held = connect("a", ttl=5).hold("x")
    waiter = connect("b").do("lock", name="x")
    cluster.leader().pause()
    cluster.running()[0].pause()
    held.expect("lost")
    cluster.start()
    assert waiter.held().token > held.token


def test_waiter_survives_the_loss_of_its_session(connect, api):
    held = connect("a").hold("x")
    waiter = connect("b").do("lock", name="x")
    session = api.expect("locks/x", {"waiting": 1})["queue"][0]["session"]
    api.request("DELETE", f"sessions/{session}")
    api.expect("locks/x", {"waiting": 1})
    held.release()
    waiter.held()


def test_silent_stream_is_replaced_in_time(connect, api, proxy):
    held = connect(via=proxy, disconnect_grace=60).hold("x")
    proxy.session_member()
    since = len(proxy.requests)
    proxy.sever()
    proxy.await_success("sessions/.*/events", since)
    held.check()
    assert api.get("locks/x")["holder"]["token"] == held.token


def test_cut_off_holder_knows_before_its_successor_holds(connect, proxy):
    held = hold_with_stream(connect("a", via=proxy, disconnect_grace=5), proxy)
    waiter = connect("b").do("lock", name="x")
    outage = proxy.outage(Action.HANG)
    proxy.sever()
    assert waiter.held().token > held.token
    held.do("check").fails("LockLost")
    held.expect("lost")
    outage.end()


def test_with_a_grace_of_zero_the_lock_ends_with_the_connection(connect, proxy):
    held = hold_with_stream(connect("a", via=proxy, ttl=60, disconnect_grace=0), proxy)
    outage = proxy.outage(Action.HANG)
    proxy.sever()
    held.expect("lost", within=15)
    assert connect("b").hold("x").token > held.token
    outage.end()
