"""The session's deadline: the table that all SDKs share, and a machine that sleeps."""

import json
import threading
import time
from collections.abc import Callable
from pathlib import Path
from queue import SimpleQueue
from types import SimpleNamespace
from typing import Any

import pytest

from quorate_client import Held, LockHeld, LockLost, Message, Quorate
from quorate_client._core import runtime
from quorate_client._core.deadline import Deadline

CASES = json.loads((Path(__file__).parents[2] / "tests/deadlines.json").read_text())


class Clocks:
    """Replaces the module `time` of a platform."""

    CLOCK_MONOTONIC = 1
    CLOCK_BOOTTIME = 7

    def __init__(self, platform: str) -> None:
        self._platform = platform
        self.seconds = {"run": 0.0, "suspend": 0.0, "set_back": 0.0}

    def monotonic(self) -> float:
        return self.seconds["run"]

    def time(self) -> float:
        return self.monotonic() + self.seconds["suspend"] - self.seconds["set_back"]

    def clock_gettime(self, clock: int) -> float:
        counts_sleep = clock == self.CLOCK_BOOTTIME or self._platform == "darwin"
        return self.monotonic() + (self.seconds["suspend"] if counts_sleep else 0)


@pytest.mark.parametrize("platform", ["linux", "darwin"])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_shared_table(
    case: dict[str, Any], platform: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    clocks = Clocks(platform)
    monkeypatch.setattr(runtime, "time", clocks)
    monkeypatch.setattr(runtime, "sys", SimpleNamespace(platform=platform))
    grace_ms = case["disconnect_grace_ms"]
    grace = None if grace_ms is None else grace_ms / 1000
    deadline = Deadline(runtime.clock(), case["ttl_ms"] / 1000, grace)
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
    """A client whose deadline is 400 s, and whose session outlasts each test."""
    client = Quorate(ttl=600)
    request.addfinalizer(lambda: client.close(drain=0))
    return client


@pytest.fixture
def sleep_past_deadline(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    read = time.clock_gettime
    return lambda: monkeypatch.setattr(
        time, "clock_gettime", lambda clock: read(clock) + 401
    )


def test_a_lost_lock_stays_until_its_last_release(
    client: Quorate, q: Quorate, sleep_past_deadline: Callable[[], None]
) -> None:
    holds = [client.lock("x", reentrant=True) for _ in range(2)]
    sleep_past_deadline()
    for held in holds:
        assert held.lost.wait(30)
        with pytest.raises(LockHeld):
            q.lock("x", wait=1)
        with pytest.raises(LockLost):
            held.release()
    q.lock("x", wait=60)


def test_close_frees_a_lost_lock(
    client: Quorate, q: Quorate, sleep_past_deadline: Callable[[], None]
) -> None:
    held = client.lock("x")
    sleep_past_deadline()
    assert held.lost.wait(30)
    client.close(drain=0)
    q.lock("x", wait=60)


@pytest.mark.parametrize("role", ["handler", "leader"])
def test_a_lost_session_stays_until_its_function_returns(
    client: Quorate, q: Quorate, sleep_past_deadline: Callable[[], None], role: str
) -> None:
    calls = SimpleQueue[Held | Message]()
    may_return = threading.Event()

    def work(subject: Held | Message) -> None:
        calls.put(subject)
        may_return.wait()

    # Only the end of the session frees this lock after the deadline.
    witness = client.lock("x")
    if role == "handler":
        client.queue("jobs").send("one")
        client.queue("jobs").work(work)
    else:
        client.election("e").run("me", work)
    subject = calls.get(timeout=60)
    sleep_past_deadline()
    assert subject.lost.wait(30)
    with pytest.raises(LockLost):
        witness.release()
    with pytest.raises(LockHeld):
        q.lock("x", wait=1)
    may_return.set()
    assert calls.get(timeout=60).token > subject.token
