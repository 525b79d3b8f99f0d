"""Tests the session deadline with the cross-SDK cases, and when the machine sleeps."""

import json
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from queue import SimpleQueue
from types import SimpleNamespace
from typing import Any

import pytest
from waiting import eventually

from quorate_client import Held, LockHeld, LockLost, Message, Quorate
from quorate_client._core.base import runtime
from quorate_client._core.sessions.deadline import Deadline

CASES = json.loads((Path(__file__).parents[2] / "tests/deadlines.json").read_text())


class Clocks:
    """A fake `time` module that behaves like the given platform."""

    CLOCK_MONOTONIC = 1
    CLOCK_BOOTTIME = 7

    def __init__(self, platform: str) -> None:
        self._platform = platform
        self.seconds = {"run": 0.0, "suspend": 0.0, "set_back": 0.0, "set_forward": 0.0}

    def monotonic(self) -> float:
        return self.seconds["run"]

    def time(self) -> float:
        step = self.seconds["set_forward"] - self.seconds["set_back"]
        return self.monotonic() + self.seconds["suspend"] + step

    def clock_gettime(self, clock: int) -> float:
        counts_sleep = clock == self.CLOCK_BOOTTIME or self._platform == "darwin"
        return self.monotonic() + (self.seconds["suspend"] if counts_sleep else 0)


@pytest.mark.parametrize("platform", ["linux", "darwin"])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_deadline_matches_shared_test_cases(
    case: dict[str, Any], platform: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    clocks = Clocks(platform)
    monkeypatch.setattr(runtime, "time", clocks)
    monkeypatch.setattr(runtime, "sys", SimpleNamespace(platform=platform))
    ttl_ms = case["ttl_ms"]
    interval, span = ttl_ms // 3 / 1000, 2 * ttl_ms // 3 / 1000
    deadline = Deadline(runtime.clock(), interval, span, ttl_ms / 1000)
    sent_at = {}
    for step in case["steps"]:
        [(action, value)] = step.items()
        match action:
            case "send":
                sent_at[value] = runtime.clock()
            case "confirm":
                deadline.confirm(sent_at[value])
            case "holds":
                assert deadline.has_passed() is not value
            case "due":
                assert deadline.is_keepalive_due() is value
            case _:
                clocks.seconds[action] += value / 1000


@pytest.fixture
def client(quorate_member: object, request: pytest.FixtureRequest) -> Quorate:
    """Provide a client with a 400-second deadline, so its session outlives any test."""
    client = Quorate(ttl=600)
    request.addfinalizer(lambda: client.close(drain=0))
    return client


@pytest.fixture
def advance(monkeypatch: pytest.MonkeyPatch) -> Callable[[float], None]:
    """Provide a function that simulates the machine sleeping for some number of
    seconds.
    """

    def advance(seconds: float) -> None:
        read = time.clock_gettime
        monkeypatch.setattr(time, "clock_gettime", lambda clock: read(clock) + seconds)

    return advance


def test_others_cannot_take_lost_lock_until_its_session_releases_all_locks(
    client: Quorate, q: Quorate, advance: Callable[[float], None]
) -> None:
    holds = [client.lock(name).acquire() for name in "xy"]
    advance(401)
    for held in holds:
        assert held.lost.wait(30)
        assert not q.try_lock("x")
        with pytest.raises(LockLost):
            held.release()
    q.lock("x", wait=60).acquire().release()


def test_idle_session_closes_after_one_minute(
    client: Quorate, q: Quorate, advance: Callable[[float], None]
) -> None:
    def session_of_a_cycle() -> Any:
        with client.lock("x"):
            return q.request("GET", "locks/x").json()["holder"]["session"]

    first = session_of_a_cycle()
    advance(30)
    assert session_of_a_cycle() == first
    advance(61)
    eventually(lambda: not q.request("GET", "sessions").json()["items"])


def test_unused_session_expires_without_backoff(
    client: Quorate, advance: Callable[[float], None], caplog: pytest.LogCaptureFixture
) -> None:
    client.lock("x").acquire().release()
    [session] = client._context.sessions._tasks
    advance(401)
    eventually(lambda: session.lease.ended.is_set)
    assert not client._context.sessions._reopen_at
    client.lock("x").acquire().release()
    assert "lost" not in caplog.text


def test_long_wait_behind_local_holder_is_logged(
    client: Quorate,
    advance: Callable[[float], None],
    caplog: pytest.LogCaptureFixture,
) -> None:
    with ThreadPoolExecutor(1) as pool:
        with client.lock("x"):
            waiter = pool.submit(client.lock("x").acquire)
            gates = client._context.gates
            eventually(
                lambda: any(each.is_queued for each in list(gates.get("locks/x", ())))
            )
            advance(201)
            warning = 'waiting for lock "x" after 200s; it is held in this process'
            eventually(lambda: warning in caplog.text)
        waiter.result().release()


@pytest.mark.parametrize("role", ["handler", "leader"])
def test_lost_session_stays_open_until_handler_returns(
    client: Quorate, q: Quorate, advance: Callable[[float], None], role: str
) -> None:
    calls = SimpleQueue[Held | Message]()
    may_return = threading.Event()

    def work(subject: Held | Message) -> None:
        calls.put(subject)
        may_return.wait()

    # Once the deadline has passed, only terminating the session will free this lock.
    witness = client.lock("x").acquire()
    if role == "handler":
        client.queue("jobs").send("one")
        client.queue("jobs").work(work)
    else:
        client.election("e").run("me", work)
    subject = calls.get(timeout=60)
    # Skip past both the deadline and the longest backoff before the next session.
    advance(601)
    assert subject.lost.wait(30)
    with pytest.raises(LockLost):
        witness.release()
    with pytest.raises(LockHeld):
        q.lock("x", wait=1).acquire()
    may_return.set()
    assert calls.get(timeout=60).token > subject.token
