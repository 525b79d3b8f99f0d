"""Tests that a canceled block releases its lock on exit, unless the SDK canceled it."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import pytest
from waiting import TIMEOUT, eventually

from quorate_client import AsyncQuorate, LockHeld, LockLost, Quorate
from quorate_client._core.base import cancellation
from quorate_client._core.base.runtime import clock
from quorate_client.testing import Member

# A delayed release takes a third of the TTL, which is longer than any test waits.
TTL = 6 * TIMEOUT
LIMIT = 0.1

Acquire = Callable[[Any], Any]
KINDS: dict[str, Acquire] = {
    "lock": lambda q: q.lock("x"),
    "locks": lambda q: q.locks(["x", "y"]),
    "writer": lambda q: q.rw_lock("x").write(),
    "permit": lambda q: q.semaphore("x", limit=1).acquire(),
    "term": lambda q: q.election("x").campaign("me"),
}
each_kind = pytest.mark.parametrize("acquire", KINDS.values(), ids=KINDS)


class Job:
    """Holds a lock until it's canceled, then runs `cleanup` inside the block."""

    def __init__(
        self, lock: Any, cleanup: Callable[[Any], Awaitable[object]] | None = None
    ) -> None:
        self.entered = asyncio.Event()
        self.exited = asyncio.Event()
        self._lock = lock
        self._cleanup = cleanup

    async def run(self) -> None:
        try:
            async with self._lock as held:
                try:
                    self.entered.set()
                    await forever()
                finally:
                    if self._cleanup:
                        await self._cleanup(held)
        finally:
            self.exited.set()

    async def start(self) -> asyncio.Task[None]:
        self.task = asyncio.create_task(self.run())
        await self.entered.wait()
        return self.task

    async def cancel(self) -> None:
        self.task.cancel()
        await self.exited.wait()


async def forever() -> None:
    await asyncio.Event().wait()


def run(test: Callable[[AsyncQuorate], Awaitable[object]]) -> None:
    async def main() -> None:
        async with AsyncQuorate(ttl=TTL) as q:
            await asyncio.wait_for(test(q), TIMEOUT)

    asyncio.run(main())


async def expect_released(acquire: Acquire = KINDS["lock"]) -> None:
    async with AsyncQuorate(ttl=TTL) as rival, acquire(rival):
        pass


def expect_held(q: Quorate, name: str = "x") -> None:
    """Assert that a lock is held. Call this after `run`, once releases have
    finished.
    """
    assert q.request("GET", f"locks/{name}").json()["holder"]


@pytest.fixture(autouse=True)
def member(quorate_member: Member) -> None:
    """Give each test its own namespace."""


@each_kind
def test_canceling_task_releases_its_lock(acquire: Acquire) -> None:
    async def test(q: AsyncQuorate) -> None:
        job = Job(acquire(q))
        await job.start()
        await job.cancel()
        assert job.task.cancelled()
        await expect_released(acquire)

    run(test)


def test_timeout_around_block_releases_its_lock() -> None:
    async def test(q: AsyncQuorate) -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(None) as timeout, q.lock("x"):
                timeout.reschedule(0)
                await forever()
        await expect_released()

    run(test)


def test_failing_task_group_releases_locks_held_by_its_tasks() -> None:
    async def test(q: AsyncQuorate) -> None:
        job = Job(q.lock("x"))
        with pytest.raises(Exception, match="TaskGroup"):
            async with asyncio.TaskGroup() as group:
                group.create_task(job.run())
                await job.entered.wait()
                raise KeyError
        await expect_released()

    run(test)


def test_lock_is_held_until_canceled_block_finishes_cleanup() -> None:
    async def test(q: AsyncQuorate) -> None:
        rivals = []

        async def cleanup(_: object) -> None:
            rivals.append(await q.try_lock("x"))

        job = Job(q.lock("x"), cleanup)
        await job.start()
        await job.cancel()
        assert rivals == [None]
        await expect_released()

    run(test)


def test_release_survives_second_cancellation() -> None:
    async def test(q: AsyncQuorate) -> None:
        job = Job(KINDS["locks"](q))
        task = await job.start()
        while task.cancel():
            await asyncio.sleep(0)
        await expect_released(KINDS["locks"])

    run(test)


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("ending", ["idle", "cleaning-up", "releasing"])
def test_loop_shutdown_releases_locks_even_if_client_is_not_closed(ending: str) -> None:
    checked = []

    async def cleanup(held: Any) -> None:
        # A loss would cancel the block again after 0.1 seconds, so sleep for longer
        # than that.
        await asyncio.sleep(0.3)
        checked.append(held.check())

    async def main() -> None:
        lock = KINDS["locks"](AsyncQuorate(ttl=TTL))
        task = await Job(lock, cleanup if ending == "cleaning-up" else None).start()
        if ending == "releasing":
            task.cancel()
            await asyncio.sleep(0)

    asyncio.run(main())
    assert bool(checked) == (ending == "cleaning-up")
    run(lambda _: expect_released(KINDS["locks"]))


@pytest.mark.filterwarnings("ignore")
def test_loop_shutdown_ends_leadership_but_keeps_lock_held_outside_block(
    q: Quorate,
) -> None:
    handles = []

    async def main() -> None:
        client = AsyncQuorate(ttl=TTL)
        handles.append(await client.lock("bare"))
        job = Job(client.lock("x"))
        await client.election("x").run("me", lambda _: job.run())
        await job.entered.wait()

    asyncio.run(main())
    run(lambda _: expect_released(KINDS["lock"]))
    run(lambda _: expect_released(KINDS["term"]))
    expect_held(q, "bare")


def test_block_can_wait_for_another_lock_during_loop_shutdown(q: Quorate) -> None:
    rival = q.lock("y").acquire()
    tokens = []

    def release_rival() -> None:
        eventually(lambda: q.request("GET", "locks/y").json()["waiting"])
        rival.release()

    async def main() -> None:
        client = AsyncQuorate(ttl=TTL)

        async def cleanup(_: object) -> None:
            releasing = asyncio.create_task(asyncio.to_thread(release_rival))
            await client.counter("n").get()
            async with client.lock("y", wait=TIMEOUT) as held:
                tokens.append(held.token)
            await releasing

        # This opens the session's stream, which the shutdown will then cancel.
        with pytest.raises(LockHeld):
            await client.lock("y", wait=0.5)
        job = Job(client.lock("x"), cleanup)

        async def serve() -> None:
            async with client:
                await job.run()

        job.task = asyncio.create_task(serve())
        await job.entered.wait()

    began = clock()
    asyncio.run(main())
    assert tokens
    assert clock() - began < TIMEOUT, "only the last try noticed the grant"


async def directly(job: Job) -> None:
    await job.run()


async def in_a_task_group(job: Job) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(job.run())


async def in_an_abandoned_task(job: Job) -> None:
    """Run the job in a child task. On exit, cancel the task but don't await it."""
    try:
        await job.start()
        await forever()
    finally:
        job.task.cancel()


Nest = Callable[[Job], Awaitable[None]]
each_nesting = pytest.mark.parametrize(
    "nest",
    [
        directly,
        in_a_task_group,
        in_an_abandoned_task,
    ],
)


@each_nesting
def test_losing_outer_lock_delays_release_of_another_clients_inner_lock(
    q: Quorate, quorate_member: Member, nest: Nest
) -> None:
    async def test(client: AsyncQuorate) -> None:
        job = Job(client.lock("x"))

        async def break_outer_lock() -> None:
            await job.entered.wait()
            await asyncio.to_thread(quorate_member.lose_lock, q, "outer")

        breaking = asyncio.create_task(break_outer_lock())
        with pytest.raises(LockLost):
            async with AsyncQuorate(ttl=TTL) as other, other.lock("outer"):
                await nest(job)
        await asyncio.gather(breaking, job.exited.wait())

    run(test)
    expect_held(q)


@each_nesting
def test_handler_timeout_delays_release_of_inner_lock(q: Quorate, nest: Nest) -> None:
    async def test(client: AsyncQuorate) -> None:
        # Acquire the lock up front, so that a slow machine doesn't time out before the
        # block starts.
        job = Job(await client.lock("x"))
        await client.queue("jobs").send("one")
        await client.queue("jobs").work(lambda _: nest(job), timeout=LIMIT)
        await job.exited.wait()

    run(test)
    expect_held(q)


@pytest.mark.parametrize("replacement", [None, ConnectionError("rollback failed")])
def test_release_is_delayed_when_nested_block_hides_sdk_cancellation(
    q: Quorate, replacement: Exception | None
) -> None:
    async def test(client: AsyncQuorate) -> None:
        inner = await client.lock("x")
        with suppress(LockLost, ConnectionError):
            async with client.lock("outer", hold_at_most=LIMIT), inner:
                with suppress(asyncio.CancelledError):
                    await forever()
                if replacement:
                    raise replacement

    run(test)
    expect_held(q)


def test_lock_acquired_during_cleanup_is_released_normally() -> None:
    async def test(q: AsyncQuorate) -> None:
        with suppress(LockLost):
            async with q.lock("outer", hold_at_most=LIMIT):
                with suppress(asyncio.CancelledError):
                    await forever()
                async with q.lock("x"):
                    pass
        await expect_released()

    run(test)


def test_release_is_delayed_when_child_task_is_canceled_after_hold_limit(
    q: Quorate,
) -> None:
    async def test(client: AsyncQuorate) -> None:
        job = Job(await client.lock("x"))
        with pytest.raises(LockLost):
            async with client.lock("outer", hold_at_most=LIMIT) as outer:
                await job.start()
                await outer.lost.wait()
                await job.cancel()

    run(test)
    expect_held(q)


def test_release_is_delayed_in_older_task_awaited_by_a_canceled_leader(
    q: Quorate,
) -> None:
    async def test(client: AsyncQuorate) -> None:
        job = Job(client.lock("x"))
        task = await job.start()
        leading = asyncio.Event()

        async def lead(_: object) -> None:
            leading.set()
            await task

        worker = await client.election("e").run("me", lead)
        await leading.wait()
        await worker.stop(drain=0)
        await job.exited.wait()

    run(test)
    expect_held(q)


def test_canceled_health_check_delays_release_of_inner_lock(q: Quorate) -> None:
    async def test(client: AsyncQuorate) -> None:
        job = Job(client.lock("x"))
        checks = iter([in_a_task_group(job)])
        await client.publish("shop/prod", {"size": 1})
        await client.config("shop/prod", health=lambda: next(checks, True))
        await job.entered.wait()
        await client.publish("shop/prod", {"size": 2})
        await job.exited.wait()

    run(test)
    expect_held(q)


def test_child_task_canceled_by_handler_releases_its_lock() -> None:
    async def test(q: AsyncQuorate) -> None:
        job = Job(q.lock("x"))

        async def handle(_: object) -> None:
            await job.start()
            await job.cancel()

        await q.queue("jobs").send("one")
        await q.queue("jobs").work(handle, timeout=TTL)
        await job.exited.wait()
        await expect_released()

    run(test)


def test_earlier_interruption_does_not_delay_next_release() -> None:
    async def test(q: AsyncQuorate) -> None:
        with suppress(LockLost):
            async with q.lock("outer", hold_at_most=LIMIT):
                await forever()
        job = Job(q.lock("x"))
        await job.start()
        await job.cancel()
        await expect_released()

    run(test)


def test_child_task_releases_normally_after_outliving_interrupted_handler(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def test(q: AsyncQuorate) -> None:
        job = Job(await q.lock("x"))
        handled = asyncio.Event()

        async def handle(_: object) -> None:
            try:
                await job.start()
                await forever()
            finally:
                handled.set()

        await q.queue("jobs").send("one")
        await q.queue("jobs").work(handle, timeout=LIMIT)
        await handled.wait()
        monkeypatch.setattr(cancellation, "clock", lambda: clock() + TTL / 3)
        await job.cancel()
        await expect_released()

    run(test)
