"""Locks: order, tokens, waits and losses."""

import os
import signal

import pytest

from harness.processes import Process
from harness.waiting import TIMEOUT, eventually


def test_token_is_the_create_revision_of_the_key(connect, api):
    held = connect(namespace=None).hold(f"{api.namespace}/x y", meta={"job": 7})
    path = f"/v1/locks/{api.namespace}%2Fx%20y"
    api.expect(
        path, {"holder.token": held.token, "holder.name": "a", "holder.meta.job": 7}
    )
    keys = api.get(f"/v1/kv?prefix=/default/locks/{api.namespace}")["items"]
    assert [key["create_revision"] for key in keys] == [held.token]
    held.check()
    held.release()
    api.expect(path, {"holder": None})


def test_try_lock_does_not_wait(connect, api):
    held = connect("a").decide("try_lock", name="x").held()
    b = connect("b")
    b.pin_session()
    b.decide("try_lock", name="x").expect("busy")
    api.expect("locks/x", {"holder.token": held.token, "waiting": 0})


@pytest.mark.parametrize("wait", [0, 1])
def test_wait_ends_with_the_holders_name(connect, api, wait):
    connect("a").hold("x")
    b = connect("b")
    b.pin_session()
    call = b.decide("lock", name="x", wait=wait)
    error = call.fails("LockHeld", holder="a")
    assert error["at"] / 1000 - call.began > wait - 0.05
    api.expect("locks/x", {"holder.name": "a", "waiting": 0})


def test_waiters_get_the_lock_in_order(connect, api, programs):
    held = connect().hold("x")
    waiters = []
    for number in range(max(2, len(programs))):
        waiters.append(connect(f"waiter-{number}").do("lock", name="x"))
        api.expect("locks/x", {"waiting": len(waiters)})
    for waiter in waiters:
        assert not any(each.unread("held") for each in waiters)
        held.release()
        assert waiter.held().token > held.token
        held = waiter


def test_tasks_of_one_client_exclude_each_other(connect):
    a = connect()
    first = a.hold("x")
    second = a.do("lock", name="x")
    for wait in (0, 0.5):
        a.decide("lock", name="x", wait=wait).fails("LockHeld", holder="a")
    assert not second.unread("held")
    first.release()
    assert second.held().token > first.token


def test_locks_share_a_session_and_let_the_process_end(connect, api):
    a = connect(fresh=True)
    a.is_reusable = False
    calls = [a.do("lock", name=f"x{number}") for number in range(20)]
    for call in calls:
        call.held()
    api.expect("sessions", {"items.count": 1, "items.0.name": "a"})
    for call in calls:
        call.release()
    api.expect("sessions", {"items.count": 0})
    a.driver.process.stdin.close()
    assert a.driver.process.wait(TIMEOUT) == 0


@pytest.mark.parametrize("tool", ["quorate", "etcdctl"])
def test_command_line_shares_the_lock(connect, api, cluster, tmp_path, request, tool):
    key = f"/{api.namespace}/locks/x"
    target = [key] if tool == "etcdctl" else ["--ns", api.namespace, "x"]
    program = tmp_path / tool  # The name selects the command line.
    program.symlink_to(os.environ["QUORATE_PROGRAM"])
    a = connect()
    first = a.hold("x")
    command = [program, "lock", "--endpoints", cluster.urls[0], "--ttl=60", *target]
    command += [f"--dial-timeout={TIMEOUT}s", f"--command-timeout={TIMEOUT}s"]
    process = Process(command, tmp_path / "log")
    request.addfinalizer(process.end)
    api.expect("locks/x", {"waiting": 1})
    first.release()
    eventually(lambda: f"{key}/" in process.log.read_text(), "the key in the output")
    second = a.do("lock", name="x")
    api.expect("locks/x", {"waiting": 1})
    assert not second.unread("held")
    process.send_signal(signal.SIGINT)
    assert second.held().token > first.token


def test_broken_lock_is_lost_and_others_stay(connect, api):
    a = connect("a")
    broken = a.hold("x")
    other = a.hold("y")
    waiter = connect("b").do("lock", name="x")
    api.break_lock("x")
    broken.expect("lost")
    assert waiter.held().token > broken.token
    broken.do("check").fails("LockLost")
    other.check()


@pytest.mark.needs("cancel")
def test_cancelled_waiter_leaves_the_wait_queue(connect, api):
    held = connect("a").hold("x")
    b = connect("b")
    b.pin_session()
    waiter = b.do("lock", name="x")
    api.expect("locks/x", {"waiting": 1})
    waiter.do("cancel").expect("cancelled")
    api.expect("locks/x", {"waiting": 0})
    held.release()
    b.hold("x")


@pytest.mark.needs("lock_twice")
def test_reentrant_lock_stays_until_the_outer_release(connect, api):
    a = connect()
    outer = a.do("lock_twice", name="x", reentrant=True)
    held = outer.expect("held")
    assert held["inner_token"] == held["token"]
    a.decide("try_lock", name="x").expect("busy")
    api.expect("locks/x", {"holder.token": held["token"]})
    outer.release()
    api.expect("locks/x", {"holder": None})


def test_hold_at_most_ends_the_lock(connect):
    a = connect("a")
    pin = a.pin_session()
    held = a.hold("x", hold_at_most=2)
    successor = connect("b").do("lock", name="x").expect("held")
    assert successor["at"] / 1000 - held.began > 1.95
    held.do("check").fails("LockLost")
    held.expect("lost")
    pin.check()


def test_holder_hears_a_release_request(connect, api):
    held = connect().hold("x")
    path = f"{api.holder_claim('x')}/revocation-requests"

    def is_heard():
        api.request("POST", path, {"reason": "deployment"})
        return held.unread("release_requested")

    # The first request can come before the driver has set its callback.
    eventually(is_heard, "the release request")
    held.expect("release_requested", reason="deployment")
    held.check()
