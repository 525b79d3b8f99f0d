"""Locks while clients, members and connections fail.

A holder must know of a loss before its successor holds. The time of the event `lost`
depends on the scheduler, so the scenarios call `check` when the successor holds.
"""

import signal

import pytest

from harness.proxy import Action
from harness.waiting import eventually

# Keepalives come every ten seconds, and a stall of another ten loses no lock.
RENEWING = {"ttl": 30, "disconnect_grace": 30}


def hold_with_stream(client, proxy):
    """Holds x in a session whose stream is open. A stall can end a short grace first."""

    def attempt():
        held = client.hold("x")
        claim = proxy.matching("PUT .*/locks/x/claims/")[-1]
        stream = f"sessions/{claim.line.rsplit('/', 1)[1]}/events"

        def is_streaming():
            return any(each.status == 200 for each in proxy.matching(stream))

        eventually(lambda: is_streaming() or held.unread("lost"), "the stream")
        return not held.unread("lost") and held

    return eventually(attempt, "a holder with a stream")


def test_killed_holder_is_replaced_before_its_ttl(connect, proxy):
    a = connect("a", via=proxy, disconnect_grace=3)
    held = hold_with_stream(a, proxy)
    a.signal(signal.SIGKILL)
    assert connect("b").hold("x").token > held.token


def test_paused_holder_knows_its_loss_at_once(connect, api):
    a = connect("a", ttl=5, disconnect_grace=5)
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
def test_lock_survives_member_failure(connect, api, cluster, proxy, failure):
    options = {"ttl": 90} if failure == "restart-all" else RENEWING
    held = connect("a", via=proxy, **options).hold("x")
    waiter = connect("b").do("lock", name="x")
    api.expect("locks/x", {"waiting": 1})
    member = proxy.session_member()
    since = len(proxy.requests)
    if failure == "restart-all":
        cluster.close()
        cluster.start()
    elif failure == "leader":
        cluster.leader().kill()
    else:
        getattr(member, failure)()
    proxy.await_success("keepalive", since)
    assert api.get("locks/x")["holder"]["token"] == held.token
    held.check()
    assert not waiter.unread("held")
    held.release()
    waiter.held()


def test_holder_gives_up_without_a_quorum(connect, cluster):
    held = connect("a", ttl=5, disconnect_grace=5).hold("x")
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


def test_without_a_grace_the_lock_ends_with_the_connection(connect, proxy):
    held = hold_with_stream(connect("a", via=proxy, ttl=60, disconnect_grace=0), proxy)
    outage = proxy.outage(Action.HANG)
    proxy.sever()
    held.expect("lost", within=15)
    assert connect("b").hold("x").token > held.token
    outage.end()
