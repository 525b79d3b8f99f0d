"""Barriers and latches."""

from ._core.base.endpoints import segment, with_query
from ._core.base.retry import Backoff, Wait
from ._core.base.runtime import clock, sleep
from ._core.base.thread_runtime import Blocking
from ._core.base.values import check_counts, fields, format_duration
from ._core.recipes.context import Context
from ._core.sessions.use import Use
from ._core.transport.channel import Channel
from ._core.transport.transport import Request
from .errors import Problem, WaitTimeout
from .raw import Response


class Barrier(Blocking["AsyncBarrier"]):
    """A gate at which clients wait while it is held.

    For example:

        q.barrier("migration").wait()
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
        await self._channel.call("PUT", self._path)

    async def release(self) -> None:
        """Opens the barrier. Any client may do so."""
        await self._channel.call("DELETE", self._path)

    async def wait(self, wait: float | None = None) -> None:
        """Waits while it is held. Raises `WaitTimeout` after `wait` seconds."""
        limits = Wait.of(self._channel.runtime, wait)
        await _wait_while(self._channel, self._path, "held", limits)


class Latch(Blocking["AsyncLatch"]):
    """Opens permanently after `count` count-downs.

    For example:

        q.latch("shards", count=8).count_down(by="shard-3")
    """

    def count_down(self, by: str | None = None) -> int:
        """Counts down, and returns the remaining count. Each `by` counts only once."""
        return self._runtime.run(self._inner.count_down(by))

    def wait(self, wait: float | None = None) -> None:
        """Waits until it is open. Raises `WaitTimeout` after `wait` seconds."""
        self._runtime.run(self._inner.wait(wait))

    def delete(self) -> None:
        """Deletes the latch, so that its next use starts at `count` again."""
        self._runtime.run(self._inner.delete())


class AsyncLatch:
    """`Latch` for asyncio."""

    def __init__(self, context: Context, name: str, count: int) -> None:
        check_counts(count=count)
        self._channel = context.channel
        self._path = f"latches/{segment(name)}"
        self._count = count

    async def count_down(self, by: str | None = None) -> int:
        """Counts down, and returns the remaining count. Each `by` counts only once."""
        deadline = self._channel.deadline()
        await self._create(deadline)
        latch = await self._channel.call(
            "POST", f"{self._path}/count-downs", fields(by=by), deadline=deadline
        )
        return int(latch["remaining"])

    async def wait(self, wait: float | None = None) -> None:
        """Waits until it is open. Raises `WaitTimeout` after `wait` seconds."""
        limits = Wait.of(self._channel.runtime, wait)
        await self._create(limits.deadline)
        await _wait_while(self._channel, self._path, "remaining", limits)

    async def delete(self) -> None:
        """Deletes the latch, so that its next use starts at `count` again."""
        await self._channel.call("DELETE", self._path)

    async def _create(self, deadline: float) -> None:
        await self._channel.call(
            "PUT", self._path, {"count": self._count}, deadline=deadline
        )


class DoubleBarrier(Blocking["AsyncDoubleBarrier"]):
    """One of several parties that begin together and end together.

    A block that fails leaves without waiting for the others.

        with q.double_barrier("step", parties=8):
            ...
    """

    def enter(self, wait: float | None = None) -> None:
        """Waits for all parties. After `wait` seconds, withdraws with `WaitTimeout`."""
        self._runtime.run(self._inner.enter(wait))

    def leave(self, wait: float | None = None) -> None:
        """Waits for all to leave. Raises `WaitTimeout` after `wait` seconds."""
        self._runtime.run(self._inner.leave(wait))

    def __enter__(self) -> None:
        self.enter()

    def __exit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        self._runtime.run(self._inner.__aexit__(kind, error, trace))


class AsyncDoubleBarrier:
    """`DoubleBarrier` for asyncio."""

    def __init__(self, context: Context, name: str, parties: int) -> None:
        check_counts(parties=parties)
        self._channel = context.channel
        self._party = Use(context.sessions, f"double-barriers/{segment(name)}")
        self._parties = parties
        self._generation = 0

    async def enter(self, wait: float | None = None) -> None:
        """Waits for all parties. After `wait` seconds, withdraws with `WaitTimeout`."""
        if self._party.session:
            raise RuntimeError("this party has entered; each needs a double_barrier()")
        limits = Wait.of(self._channel.runtime, wait)
        body = {"parties": self._parties}
        try:
            self._generation = await _arrive(self._party, body, limits)
        except BaseException:
            self._party.detach()
            raise

    async def leave(self, wait: float | None = None) -> None:
        """Waits for all to leave. Raises `WaitTimeout` after `wait` seconds."""
        party = self._party
        if not party.session:
            raise RuntimeError("this party has not entered")
        path = f"{party.key}/parties/{party.session.lease.id}"
        path = with_query(path, generation=self._generation)
        limits = Wait.of(self._channel.runtime, wait)
        try:
            while (await _poll(self._channel, "DELETE", path, limits)).status != 204:
                _check_time(party.key, limits)
        finally:
            party.detach()

    async def __aenter__(self) -> None:
        await self.enter()

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        if error is None:
            await self.leave()
        else:
            self._party.detach()


class CyclicBarrier(Blocking["AsyncCyclicBarrier"]):
    """A meeting point of exactly `parties` callers, round after round.

    For example:

        generation = q.cyclic_barrier("round", parties=8).wait()
    """

    def wait(self, wait: float | None = None) -> int:
        """Waits for all parties, and returns the number of the round, from 1.

        After `wait` seconds, it withdraws and raises `WaitTimeout`.
        """
        return self._runtime.run(self._inner.wait(wait))


class AsyncCyclicBarrier:
    """`CyclicBarrier` for asyncio."""

    def __init__(self, context: Context, name: str, parties: int) -> None:
        check_counts(parties=parties)
        self._channel = context.channel
        self._sessions = context.sessions
        self._path = f"cyclic-barriers/{segment(name)}"
        self._parties = parties

    async def wait(self, wait: float | None = None) -> int:
        """Waits for all parties, and returns the number of the round, from 1.

        After `wait` seconds, it withdraws and raises `WaitTimeout`.
        """
        limits = Wait.of(self._channel.runtime, wait)
        # With the generation, a retry cannot count as an arrival in the next round.
        state = await self._channel.call("GET", self._path, deadline=limits.deadline)
        body = {"parties": self._parties, "generation": state["generation"]}
        party = Use(self._sessions, self._path)
        try:
            return await _arrive(party, body, limits)
        finally:
            party.detach()


async def _wait_while(channel: Channel, path: str, field: str, wait: Wait) -> None:
    while (await _poll(channel, "GET", path, wait)).json()[field]:
        _check_time(path, wait)


async def _poll(channel: Channel, method: str, path: str, wait: Wait) -> Response:
    poll = wait.next_poll()
    path = with_query(path, wait=format_duration(poll))
    return await channel.send(Request(method, path, poll=poll), wait.deadline)


async def _arrive(party: Use, body: dict[str, int], wait: Wait) -> int:
    """Waits for the other parties, and returns the generation."""
    backoff = Backoff(longest=1.0)
    while True:
        session = await party.attach(wait.deadline, dedicated=True)
        # A caller that tries again must not meet the party of its own earlier try.
        await party.sessions.wait_for_dedicated_deletions(wait.deadline)
        poll = wait.next_poll()
        request = Request(
            "PUT",
            f"{party.key}/parties/{session.lease.id}",
            {**body, "wait": format_duration(poll)},
            poll=poll,
        )
        try:
            response = await party.channel.send(request, wait.deadline)
            if response.status == 200:
                return int(response.json()["generation"])
        except Problem as problem:
            if problem.code == "session-not-found":
                session.lease.mark_gone(problem.detail)
            elif problem.code in ("barrier-full", "claim-lost"):
                await sleep(party.channel.runtime, backoff.next())
            else:
                raise
        if clock() >= wait.until:
            # After the timeout, other parties must not count this one.
            party.detach()
            await party.sessions.wait_for_deletion(session, wait.deadline)
        _check_time(party.key, wait)


def _check_time(path: str, wait: Wait) -> None:
    if clock() >= wait.until:
        raise WaitTimeout(f"{path} did not open in time")
