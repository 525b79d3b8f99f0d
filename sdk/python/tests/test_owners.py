"""Tests that common Python patterns never allow two holders or leak a lock."""

import asyncio
import gc
import itertools
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
from waiting import eventually

import quorate_client
from quorate_client import AsyncQuorate, Held, LockHeld, LockLost, Quorate
from quorate_client.testing import Member

PACKAGE = str(Path(quorate_client.__file__).parent)


def increment(q: Quorate) -> None:
    q.counter("n").set(q.counter("n").get() + 1)


def claims_of(q: Quorate) -> list[Any]:
    sessions = q.request("GET", "sessions").json()["items"]
    states = (q.request("GET", f"sessions/{each['id']}").json() for each in sessions)
    return [claim for state in states for claim in state["claims"]]


def test_threads_sharing_lock_object_are_mutually_exclusive(q: Quorate) -> None:
    lock = q.lock("x")

    def job(_: int) -> int:
        with lock as held:
            increment(q)
            return held.token

    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(job, range(12)))) == 12
    assert q.counter("n").get() == 12


def test_lock_object_cannot_be_reentered_until_block_that_lost_it_exits(
    q: Quorate, quorate_member: Member
) -> None:
    lock = q.lock("x")
    with pytest.raises(LockLost), lock as held:
        quorate_member.lose_lock(q, "x")
        assert held.lost.wait(60)
        with pytest.raises(RuntimeError, match="already in use"), lock:
            pytest.fail("the end of the first block would release this one")
    eventually(lambda: not claims_of(q))


def test_handle_cannot_be_entered_twice(q: Quorate) -> None:
    held = q.try_lock("x")
    assert held
    with held:
        with pytest.raises(RuntimeError), held:
            pytest.fail("two blocks share a grant")
        held.check()


def test_pool_thread_can_reacquire_lock_it_handed_off(q: Quorate) -> None:
    def start_job() -> Held:
        return q.election("x").campaign("me", wait=120)

    with ThreadPoolExecutor(1) as pool:
        for job in [pool.submit(start_job) for _ in range(4)]:
            with job.result():
                increment(q)
    assert q.counter("n").get() == 4


def test_sync_client_rejects_blocking_wait_in_event_loop(q: Quorate) -> None:
    async def main() -> None:
        with pytest.raises(RuntimeError, match="AsyncQuorate"), q.lock("x"):
            pass
        with pytest.raises(RuntimeError, match="AsyncQuorate"):
            q.barrier("x").wait()
        with q.lock("x", wait=0):
            pass

    asyncio.run(main())


def test_blocking_wait_is_allowed_in_jupyter_cell(
    q: Quorate, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def cell() -> None:
        with q.lock("x", wait=60) as held:
            held.check()

    monkeypatch.setattr("builtins.__IPYTHON__", True, raising=False)
    asyncio.run(cell())


def test_bool_of_unacquired_lock_raises_type_error(q: Quorate) -> None:
    other = AsyncQuorate()
    locks: list[object] = [
        other.try_lock("x"),
        other.semaphore("x", 1).acquire(),
        other.election("x").campaign("me"),
    ]
    for client in (q, other):
        locks += [
            client.lock("x", wait=0),
            client.locks(["x"]),
            client.rw_lock("x"),
            client.rw_lock("x").read(),
            client.semaphore("x", 1),
        ]
    for lock in locks:
        with pytest.raises(TypeError, match="try_lock"):
            bool(lock)


def test_dropped_handle_warns_and_stays_held(q: Quorate) -> None:
    with pytest.warns(ResourceWarning, match="locks/x"):
        q.try_lock("x")
    assert len(claims_of(q)) == 1


def test_close_in_signal_handler_does_not_release_held_lock(q: Quorate) -> None:
    client = Quorate(ttl=120)
    previous = signal.signal(signal.SIGTERM, lambda *_: client.close(drain=0.1))
    try:
        with pytest.raises(LockLost), client.lock("x") as held:
            signal.raise_signal(signal.SIGTERM)
            assert held.lost.is_set()
            assert not q.try_lock("x")
    finally:
        signal.signal(signal.SIGTERM, previous)


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("error", [KeyboardInterrupt, TimeoutError])
def test_interrupt_at_any_point_during_acquire_leaks_nothing(
    quorate_member: Member, error: type[BaseException]
) -> None:
    """Python runs signal handlers on entering a function or returning from C code."""
    # Use a long TTL so that no keepalive is sent. A keepalive would clean up whatever
    # the interrupt leaked.
    client = Quorate(ttl=3000)
    with client.lock("opens-the-session"):
        pass

    def is_interrupted_at(point: int) -> bool:
        points = itertools.count()

        def interrupt(frame: FrameType, event: str, _: object) -> None:
            is_point = event in ("call", "c_return")
            is_ours = frame.f_code.co_filename.startswith(PACKAGE)
            if is_point and is_ours and next(points) == point:
                raise error

        # A collection could finalize an earlier round's handle here, and Python
        # discards whatever is raised in a finalizer.
        gc.disable()
        try:
            sys.setprofile(interrupt)
            with client.lock(f"x{point}"):
                sys.setprofile(None)
        except error:
            return True
        finally:
            gc.enable()
        assert next(points) <= point, "the client has swallowed the interrupt"
        return False

    count = sum(1 for _ in itertools.takewhile(is_interrupted_at, itertools.count()))
    assert count > 20
    eventually(lambda: not claims_of(client))
    assert not client._context.gates
    eventually(lambda: not client._channel.transport._permits._holders)
    client.close(drain=0)


def test_alarm_signal_withdraws_waiting_claim(q: Quorate) -> None:
    def time_out(*_: object) -> None:
        if q.request("GET", "locks/x").json()["waiting"]:
            raise TimeoutError
        signal.setitimer(signal.ITIMER_REAL, 0.05)

    client = Quorate(ttl=3000)
    previous = signal.signal(signal.SIGALRM, time_out)
    try:
        with q.lock("x"):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            with pytest.raises(TimeoutError), client.lock("x"):
                pytest.fail("the lock is taken")
            eventually(lambda: len(claims_of(q)) == 1)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
        client.close(drain=0)


def test_locks_are_acquired_in_byte_order_and_each_gets_its_own_token(
    q: Quorate,
) -> None:
    with q.locks(["é", "b", "Z", "b"]) as held:
        assert sorted(held.tokens, key=held.tokens.__getitem__) == ["Z", "b", "é"]
        q.kv.put("fenced", "yes", fence=held["é"])
        with pytest.raises(TypeError, match="pass one"):
            q.kv.put("fenced", "no", fence=held)  # type: ignore[arg-type]
        with pytest.raises(LockHeld):
            q.locks(["a", "b"], wait=0).acquire()
        eventually(lambda: len(claims_of(q)) == 3)
    with pytest.raises(ValueError, match="at least one"):
        q.locks([])
