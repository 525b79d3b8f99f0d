"""Tests that no duration is too long for a timer, a sum, or a request."""

import asyncio
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from waiting import TIMEOUT, eventually

from quorate_client import AsyncQuorate, Message, Problem, Quorate
from quorate_client.testing import Member

pytestmark = [
    pytest.mark.parametrize(
        "forever",
        [sys.maxsize, sys.float_info.max, 10**400],
        ids=["maxsize", "largest-float", "beyond-float"],
    ),
    pytest.mark.filterwarnings("error::pytest.PytestUnhandledThreadExceptionWarning"),
]


def has_waiter(q: Quorate) -> bool:
    return bool(q.request("GET", "locks/job").json()["waiting"])


def test_blocking_lock(q: Quorate, forever: float) -> None:
    with ThreadPoolExecutor() as pool:
        with q.lock("job"):
            lock = q.lock("job", wait=forever, hold_at_most=forever)
            waiter = pool.submit(lambda: lock.acquire().release())
            eventually(lambda: waiter.done() or has_waiter(q))
        waiter.result()


def test_asyncio_client(q: Quorate, forever: float) -> None:
    async def main() -> None:
        async with AsyncQuorate(ttl=120, timeout=forever) as client:
            await client.kv.put("x", "a")
            await client.request("GET", "locks", wait=forever)
            held = await client.lock("job")
            lock = client.lock("job", wait=forever, hold_at_most=forever)
            waiter = asyncio.ensure_future(lock)
            await asyncio.to_thread(eventually, lambda: waiter.done() or has_waiter(q))
            await held.release()
            await (await waiter).release()
            await client.close(drain=forever)

    asyncio.run(main())


def test_client_timeout_and_drain(quorate_member: Member, forever: float) -> None:
    with Quorate(ttl=120, timeout=forever) as q:
        q.kv.put("x", "a")
        q.request("GET", "locks", wait=forever)
        q.publish("shop/prod", {"size": 1})
        assert q.config("shop/prod").version == 1
        q.lock("job").acquire().release()
        q.close(drain=forever)
        q.close(drain=forever)


def test_barrier_wait(q: Quorate, forever: float) -> None:
    barrier = q.barrier("x")
    with ThreadPoolExecutor() as pool:
        first = pool.submit(barrier.arrive_and_wait, "a", 2, round=1, wait=forever)
        barrier.arrive_and_wait("b", 2, round=1, wait=forever)
        barrier.wait(wait=forever)
        first.result()


def test_handler_timeout_and_worker_drain(q: Quorate, forever: float) -> None:
    handled = threading.Event()

    def handle(message: Message) -> None:
        if not message.lost.is_set():
            handled.set()

    q.queue("jobs").send("a")
    worker = q.queue("jobs").work(handle, timeout=forever)
    assert handled.wait(TIMEOUT)
    assert worker.stop(drain=forever)


def test_apply_timeout(q: Quorate, forever: float) -> None:
    q.publish("shop/prod", {"size": 1})
    settings = q.config(
        "shop/prod", apply=lambda _: None, health=lambda: True, apply_timeout=forever
    )
    q.publish("shop/prod", {"size": 2})
    eventually(lambda: settings.version == 2)


def test_server_rejects_durations_beyond_its_limits(q: Quorate, forever: float) -> None:
    with pytest.raises(Problem, match="delay"):
        q.queue("jobs").send("a", delay=forever)
    with pytest.raises(Problem, match="ttl"):
        q.kv.put("x", "a", ttl=forever)
    with pytest.raises(Problem, match="ttl"):
        q.barrier("x", ttl=forever).arrive("a", 1)
    with pytest.raises(Problem, match="ttl"), Quorate(ttl=forever) as client:
        client.try_lock("job")
