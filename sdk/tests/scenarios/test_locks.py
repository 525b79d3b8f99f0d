"""Test lock ordering, fencing tokens, waiting for a lock, and losing a lock."""

import os
import signal
import time

import pytest
from quorate_harness import TIMEOUT, Process, eventually

from harness.trials import Disturbed, run_trial


def test_fencing_token_equals_key_create_revision(connect, api):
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
def test_lock_timeout_error_identifies_holder(connect, api, wait):
    connect("a").hold("x")
    b = connect("b")
    b.pin_session()
    call = b.decide("lock", name="x", wait=wait)
    error = call.fails("LockHeld", holder="a")
    assert error["at"] / 1000 - call.began > wait - 0.05
    api.expect("locks/x", {"holder.name": "a", "waiting": 0})


def test_waiters_acquire_lock_in_fifo_order(connect, api, programs):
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


def test_tasks_sharing_client_are_mutually_exclusive(connect):
    a = connect()
    first = a.hold("x")
    second = a.do("lock", name="x")
    for wait in (0, 0.5):
        a.decide("lock", name="x", wait=wait).fails("LockHeld", holder="a")
    assert not second.unread("held")
    first.release()
    assert second.held().token > first.token


def test_locks_share_session_and_allow_process_exit(connect, api):
    a = connect(fresh=True)
    a.is_reusable = False
    calls = [a.do("lock", name=f"x{number}") for number in range(20)]
    for call in calls:
        call.held()
    sessions = api.expect("sessions", {"items.count": 1, "items.0.name": "a"})
    for call in calls:
        call.release()
    a.hold("x").release()
    api.expect("sessions", {"items.count": 1, "items.0.id": sessions["items"][0]["id"]})
    a.driver.process.stdin.close()
    # The idle session lingers for 60 s, but that mustn't keep the process from exiting.
    eventually(lambda: a.driver.process.poll() is not None, "the exit", within=40)
    assert a.driver.process.returncode == 0


def test_acquire_and_release_need_two_requests(each_sdk):
    def scenario(client, proxy):
        def methods_of_a_cycle():
            since = len(proxy.requests)
            client.hold(client.driver.sdk).release()
            return [request.line.split()[0] for request in proxy.requests[since:]]

        def trial(_number):
            began = time.monotonic()
            methods_of_a_cycle()  # This opens the session.
            methods = methods_of_a_cycle()
            # A lock that's held for 1 s opens the session stream.
            if methods != ["PUT", "DELETE"] and time.monotonic() - began >= 1:
                raise Disturbed("a lock may have been held for 1 s")
            assert methods == ["PUT", "DELETE"]

        run_trial(trial, client)

    each_sdk(scenario)


@pytest.mark.parametrize("tool", ["quorate", "etcdctl"])
def test_cli_and_sdk_contend_for_same_lock(
    connect, api, cluster, tmp_path, request, tool
):
    key = f"/{api.namespace}/locks/x"
    target = [key] if tool == "etcdctl" else ["--ns", api.namespace, "x"]
    program = tmp_path / tool  # The file name determines which CLI runs.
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


def test_breaking_one_lock_does_not_affect_others(connect, api):
    a = connect("a", ttl=None)
    broken = a.hold("x")
    other = a.hold("y")
    waiter = connect("b").do("lock", name="x")
    api.break_lock("x")
    broken.expect("lost")
    assert waiter.held().token > broken.token
    broken.do("check").fails("LockLost")
    other.check()


@pytest.mark.needs("cancel")
def test_canceled_waiter_leaves_wait_queue(connect, api):
    held = connect("a").hold("x")
    b = connect("b")
    b.pin_session()
    waiter = b.do("lock", name="x")
    api.expect("locks/x", {"waiting": 1})
    waiter.do("cancel").expect("cancelled")
    api.expect("locks/x", {"waiting": 0})
    held.release()
    b.hold("x")
