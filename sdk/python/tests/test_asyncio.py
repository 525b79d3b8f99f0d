"""Tests behavior that is specific to the asyncio client."""

import asyncio
import os

import pytest

from quorate_client import AsyncHeld, AsyncQuorate, LockHeld, LockLost, Message, Quorate
from quorate_client.testing import Member


@pytest.fixture
def q(quorate_member: Member) -> AsyncQuorate:
    return AsyncQuorate(ttl=120)


def test_losing_lock_cancels_the_block_that_holds_it(
    q: AsyncQuorate, quorate_member: Member
) -> None:
    async def main() -> None:
        async with q, q.lock("x"):
            await asyncio.to_thread(quorate_member.lose_lock, q, "x")
            await asyncio.sleep(60)
            pytest.fail("the block went on")

    with pytest.raises(LockLost):
        asyncio.run(main())


def test_cancellation_at_any_step_leaks_no_claim(quorate_member: Member) -> None:
    # A PUT may arrive after the claim was withdrawn, in which case the next keepalive
    # finds the stray claim.
    q = AsyncQuorate()

    async def cycle(name: str) -> None:
        async with q.lock(name):
            pass

    async def main() -> None:
        names = [f"x{number}" for number in range(30)]
        other = AsyncQuorate(ttl=120)
        async with q, other, q.lock("keeps-the-session"):
            for number, name in enumerate(names):
                task = asyncio.create_task(cycle(name))
                await asyncio.sleep(number / 2000)
                task.cancel()
            await (await other.locks(names, wait=60)).release()

    asyncio.run(main())


def test_lock_stays_held_past_hold_limit_until_block_exits(q: AsyncQuorate) -> None:
    async def main() -> None:
        async with q, q.lock("x", hold_at_most=0.2):
            try:
                await asyncio.sleep(60)
            finally:
                assert await q.try_lock("x") is None

    with pytest.raises(LockLost, match="hold_at_most"):
        asyncio.run(main())


def test_block_canceled_by_loss_keeps_its_other_locks(
    quorate_member: Member, quorate: Quorate
) -> None:
    """Neither exiting the block nor closing the client may release the lock.

    A thread that the block started could still be running.
    """

    async def main() -> None:
        async with AsyncQuorate(ttl=600) as q, q.locks(["x", "y"]):
            await asyncio.to_thread(quorate_member.lose_lock, q, "x")
            await asyncio.sleep(60)

    with pytest.raises(LockLost):
        asyncio.run(main())
    assert not quorate.try_lock("y")


def test_leader_that_swallows_cancellation_keeps_its_term(
    q: AsyncQuorate,
) -> None:
    ttl = 12
    leading, may_return = asyncio.Event(), asyncio.Event()

    async def lead(term: AsyncHeld) -> None:
        leading.set()
        try:
            await may_return.wait()
        except asyncio.CancelledError:
            await may_return.wait()

    async def main() -> None:
        async with q, AsyncQuorate(ttl=ttl) as old:
            worker = await old.election("e").run("old", lead)
            await leading.wait()
            assert not await worker.stop(drain=0)
            with pytest.raises(LockHeld):
                await q.election("e").campaign("new", wait=ttl / 3)
            may_return.set()
            await (await q.election("e").campaign("new", wait=60)).release()

    asyncio.run(main())


def test_closing_client_allows_block_of_leader_to_finish(
    q: AsyncQuorate, quorate: Quorate, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with q.election("e").campaign("me") as term:
            closing = asyncio.create_task(q.close(drain=60))
            await term.lost.wait()
            with pytest.raises(LockHeld):
                await asyncio.to_thread(quorate.election("e").campaign, "next", wait=1)
        await closing

    asyncio.run(main())
    assert not quorate.election("e").leader()
    assert "lost " not in caplog.text


def test_tasks_sharing_lock_object_are_mutually_exclusive(q: AsyncQuorate) -> None:
    lock = q.lock("x")

    async def increment() -> None:
        async with lock:
            await q.counter("n").set(await q.counter("n").get() + 1)

    async def main() -> int:
        async with q:
            await asyncio.gather(*(increment() for _ in range(4)))
            return await q.counter("n").get()

    assert asyncio.run(main()) == 4


def test_many_readers_share_one_session(q: AsyncQuorate, quorate: Quorate) -> None:
    async def main() -> None:
        async with q:
            readers = await asyncio.gather(*(q.rw_lock("x").read() for _ in range(100)))
            assert len(quorate.request("GET", "sessions").json()["items"]) == 1
            await asyncio.gather(*(reader.release() for reader in readers))

    asyncio.run(main())


def test_forked_child_cannot_use_parent_client_or_locks(
    q: AsyncQuorate, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with q, q.lock("x") as held:
            # Nothing in this block suspends, so none of the client's tasks can run in
            # the meantime.
            with monkeypatch.context() as child:
                child.setattr(os, "getpid", lambda: 1)
                with pytest.raises(LockLost, match="parent"):
                    held.check()
                with pytest.raises(RuntimeError, match="process"):
                    await q.counter("n").get()

    asyncio.run(main())


def test_schedule_can_be_declared_without_event_loop(
    q: AsyncQuorate, quorate_member: Member
) -> None:
    ticks = asyncio.Queue[Message]()
    q.every("nightly", "0 3 * * *")(ticks.put)

    async def main() -> Message:
        async with q:
            quorate_member.fire_tick(q, "nightly")
            return await asyncio.wait_for(ticks.get(), 60)

    assert asyncio.run(main()).attempt == 1


@pytest.mark.filterwarnings("ignore")
def test_event_loop_can_exit_while_worker_runs(q: AsyncQuorate) -> None:
    async def main() -> bytes:
        messages = asyncio.Queue[Message]()
        await q.election("x").run("me", lambda term: term.lost.wait())
        await q.queue("jobs").work(messages.put)
        await q.queue("jobs").send("one")
        return (await messages.get()).value

    assert asyncio.run(main()) == b"one"
    with pytest.raises(RuntimeError, match="event loop"):
        asyncio.run(q.counter("n").get())
