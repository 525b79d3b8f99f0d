"""Tests health functions that return a value or hang.

The shared scenarios cover the other cases.
"""

import asyncio
import threading
from queue import SimpleQueue

import pytest
from waiting import TIMEOUT, eventually

from quorate_client import AsyncQuorate, Held, Quorate
from quorate_client._core.recipes import leader_health


def await_report(q: Quorate, version: int, status: str) -> None:
    def reports() -> list[tuple[int, str]]:
        clients = q.request("GET", "configs/shop/prod/clients").json()["items"]
        return [(client["version"], client["status"]) for client in clients]

    eventually(lambda: reports() == [(version, status)])


def test_health_check_returning_false_reports_failure(q: Quorate) -> None:
    is_healthy = threading.Event()
    q.publish("shop/prod", {"size": 1})
    q.config("shop/prod", health=is_healthy.is_set, apply_timeout=10 * TIMEOUT)
    await_report(q, 1, "applying")
    is_healthy.set()
    await_report(q, 1, "applied")


def test_hung_health_check_does_not_block_next_release(q: Quorate) -> None:
    is_over = threading.Event()
    calls = SimpleQueue[None]()

    def hang() -> None:
        calls.put(None)
        is_over.wait()

    q.publish("shop/prod", {"size": 1})
    try:
        q.config("shop/prod", health=hang, apply_timeout=0.1)
        await_report(q, 1, "failed")
        q.publish("shop/prod", {"size": 2})
        await_report(q, 2, "failed")
        eventually(lambda: calls.qsize() == 2)
    finally:
        is_over.set()
    await_report(q, 2, "applied")


def test_leader_whose_check_returns_false_steps_down_until_it_passes(
    q: Quorate, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(leader_health, "TOLERANCE_SECONDS", 2)
    is_healthy = threading.Event()
    terms, errors = SimpleQueue[Held](), SimpleQueue[Exception]()

    def lead(term: Held) -> None:
        terms.put(term)
        term.lost.wait()

    q.election("e").run("a", lead, health=is_healthy.is_set, on_error=errors.put)
    assert terms.get(timeout=TIMEOUT).lost.wait(TIMEOUT)
    assert "returned False" in str(errors.get(timeout=TIMEOUT))
    eventually(lambda: not q.election("e").leader())
    assert terms.empty()
    is_healthy.set()
    assert terms.get(timeout=TIMEOUT)


def test_close_cancels_async_health_check(q: Quorate) -> None:
    async def main() -> None:
        began, ended = asyncio.Event(), asyncio.Event()

        async def hang() -> None:
            began.set()
            try:
                await asyncio.Event().wait()
            finally:
                ended.set()

        async with AsyncQuorate(ttl=120) as client:
            await client.config("shop/prod", health=hang)
            await began.wait()
        await ended.wait()

    q.publish("shop/prod", {"size": 1})
    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
