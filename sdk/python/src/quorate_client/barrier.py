"""Barriers and latches."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from ._core.base.endpoints import segment, with_query
from ._core.base.retry import POLL_SECONDS, Wait
from ._core.base.runtime import clock
from ._core.base.thread_runtime import Blocking
from ._core.base.values import fields, format_duration
from ._core.recipes.context import Context
from ._core.transport.channel import Channel
from ._core.transport.transport import Request, new_idempotency_key
from .errors import Problem, WaitTimeout


class Barrier(Blocking["AsyncBarrier"]):
    """A gate at which clients wait while it is held.

    For example:

        q.barrier("imports").wait()
    """

    def hold(self) -> None:
        """Closes the barrier. It stays closed, also if this client dies."""
        self._runtime.run(self._inner.hold())

    def release(self) -> None:
        """Opens the barrier. Any client may do so."""
        self._runtime.run(self._inner.release())

    def wait(self, wait: float | None = None) -> None:
        """Waits while it is held. Raises `WaitTimeout` after `wait` seconds."""
        self._runtime.run(self._inner.wait(wait))


class AsyncBarrier:
    """`Barrier` for asyncio."""

    def __init__(self, context: Context, name: str) -> None:
        self._channel = context.channel
        self._path = f"barriers/{segment(name)}"

    async def hold(self) -> None:
        """Closes the barrier. It stays closed, also if this client dies."""
        await self._channel.call("PUT", self._path, headers=new_idempotency_key())

    async def release(self) -> None:
        """Opens the barrier. Any client may do so."""
        await self._channel.call("DELETE", self._path, headers=new_idempotency_key())

    async def wait(self, wait: float | None = None) -> None:
        """Waits while it is held. Raises `WaitTimeout` after `wait` seconds."""
        await _wait_until_open(self._channel, "GET", self._path, wait)


class Latch(Blocking["AsyncLatch"]):
    """Opens for good when `count` differently named parties have counted down.

    For example:

        q.latch("import-42").count_down(count=8, party="shard-3")
    """

    def count_down(self, count: int, party: str, *, ttl: float | None = None) -> None:
        """States that `party` has finished. It does not wait for the others.

        Args:
            count: The number of parties, up to 4,000. All must give the same.
            party: Each name counts only once, also after a restart.
            ttl: Seconds from its creation after which the latch is deleted.

        Raises:
            Problem: `barrier-mismatch` for another count, `barrier-broken` after an
                abort.
        """
        self._runtime.run(self._inner.count_down(count, party, ttl=ttl))

    def wait(self, wait: float | None = None) -> None:
        """Waits until it is open. A latch that does not exist yet is closed.

        Raises:
            WaitTimeout: It did not open within `wait` seconds.
            Problem: `barrier-broken` after an abort, or `barrier-not-found` if it has
                expired or was deleted during the wait.
        """
        self._runtime.run(self._inner.wait(wait))

    def abort(self, reason: str, *, ttl: float | None = None) -> None:
        """Fails all waiters for good, unless it is open. A new latch gets `ttl`."""
        self._runtime.run(self._inner.abort(reason, ttl=ttl))


class AsyncLatch:
    """`Latch` for asyncio, with its arguments and errors."""

    def __init__(self, context: Context, name: str) -> None:
        self._channel = context.channel
        self._path = f"latches/{segment(name)}"

    async def count_down(
        self, count: int, party: str, *, ttl: float | None = None
    ) -> None:
        """States that `party` has finished. It does not wait for the others."""
        body = fields(count=count, ttl=format_duration(ttl))
        await self._channel.call("PUT", f"{self._path}/parties/{segment(party)}", body)

    async def wait(self, wait: float | None = None) -> None:
        """Waits until it is open. Raises `WaitTimeout` after `wait` seconds."""
        await _wait_until_open(self._channel, "GET", self._path, wait)

    async def abort(self, reason: str, *, ttl: float | None = None) -> None:
        """Fails all waiters for good, unless it is open. A new latch gets `ttl`."""
        body = fields(reason=reason, ttl=format_duration(ttl))
        await self._channel.call("POST", f"{self._path}/abort", body)


class CyclicBarrier(Blocking["AsyncCyclicBarrier"]):
    """A meeting point of the same named parties, round after round.

    For example:

        q.cyclic_barrier("run-42", count=8, party="worker-3").arrive(round=1, wait=600)
    """

    def arrive(self, round: int, wait: float) -> None:
        """States that this party has reached a round, and waits for the others.

        Args:
            round: From 1. A party may repeat its latest round, as after a restart.
            wait: Seconds. It is required, because only a timeout reveals a dead party.

        Raises:
            WaitTimeout: The arrival still counts. So call again, or `abort`.
            Problem: `barrier-broken` after an abort, `barrier-full` for a surplus
                party, `barrier-mismatch` for a wrong count or round, or
                `barrier-not-found` if it has expired or was deleted during the wait.
        """
        self._runtime.run(self._inner.arrive(round, wait))

    def abort(self, reason: str) -> None:
        """Breaks all unfinished rounds for good, so that the others fail at once."""
        self._runtime.run(self._inner.abort(reason))


class AsyncCyclicBarrier:
    """`CyclicBarrier` for asyncio, with its arguments and errors."""

    def __init__(
        self, context: Context, name: str, count: int, party: str, ttl: float | None
    ) -> None:
        self._channel = context.channel
        self._path = f"cyclic-barriers/{segment(name)}"
        self._party_path = f"{self._path}/parties/{segment(party)}"
        self._count = count
        self._ttl = format_duration(ttl)

    async def arrive(self, round: int, wait: float) -> None:
        """States that this party has reached a round, and waits for the others."""
        body = fields(count=self._count, round=round, ttl=self._ttl)
        await _wait_until_open(self._channel, "PUT", self._party_path, wait, body)

    async def abort(self, reason: str) -> None:
        """Breaks all unfinished rounds for good, so that the others fail at once."""
        body = fields(reason=reason, ttl=self._ttl)
        await self._channel.call("POST", f"{self._path}/abort", body)


class DoubleBarrier:
    """Lets named parties begin together and end together.

    Its waits raise the errors of `CyclicBarrier.arrive`.

        with q.double_barrier("run-42", count=8, party="worker-3").inside(wait=600):
            ...
    """

    def __init__(self, rounds: CyclicBarrier) -> None:
        self._rounds = rounds

    def enter(self, wait: float) -> None:
        """Waits up to `wait` seconds for all parties to enter."""
        self._rounds.arrive(1, wait)

    def leave(self, wait: float) -> None:
        """Waits up to `wait` seconds for all to leave. Call it only after success."""
        self._rounds.arrive(2, wait)

    def abort(self, reason: str) -> None:
        """Breaks the barrier for good, so that the others fail at once."""
        self._rounds.abort(reason)

    @contextmanager
    def inside(self, wait: float) -> Iterator[None]:
        """Enters before a block, and leaves after it. Each waits up to `wait` seconds.

        After an exception it neither leaves nor aborts, because a restart of this party
        may still finish the work.
        """
        self.enter(wait)
        yield
        self.leave(wait)


class AsyncDoubleBarrier:
    """`DoubleBarrier` for asyncio."""

    def __init__(self, rounds: AsyncCyclicBarrier) -> None:
        self._rounds = rounds

    async def enter(self, wait: float) -> None:
        """Waits up to `wait` seconds for all parties to enter."""
        await self._rounds.arrive(1, wait)

    async def leave(self, wait: float) -> None:
        """Waits up to `wait` seconds for all to leave. Call it only after success."""
        await self._rounds.arrive(2, wait)

    async def abort(self, reason: str) -> None:
        """Breaks the barrier for good, so that the others fail at once."""
        await self._rounds.abort(reason)

    @asynccontextmanager
    async def inside(self, wait: float) -> AsyncIterator[None]:
        """Enters before a block, and leaves after it. Each waits up to `wait` seconds.

        After an exception it neither leaves nor aborts, because a restart of this party
        may still finish the work.
        """
        await self.enter(wait)
        yield
        await self.leave(wait)


async def _wait_until_open(
    channel: Channel, method: str, path: str, seconds: float | None, body: object = None
) -> None:
    """Repeats a request while the member responds with `wait-timeout`.

    The first one does not wait, so that the client learns the `create_revision` at
    once. With that, a member can tell what has happened between two polls.
    """
    wait = Wait.of(channel.runtime, seconds)
    poll, revision = 0.0, None
    while True:
        target = with_query(path, wait=format_duration(poll), create_revision=revision)
        try:
            await channel.send(Request(method, target, body, poll=poll), wait.deadline)
            return
        except Problem as problem:
            if problem.code != "wait-timeout":
                raise
            poll = min(wait.until - clock(), POLL_SECONDS)
            if poll <= 0:
                raise WaitTimeout(problem.detail) from None
            revision = revision or problem.document.get("create_revision")
