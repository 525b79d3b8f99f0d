"""Provide barriers, which let a set of parties wait for each other."""

from ._core.base.endpoints import segment, with_query
from ._core.base.retry import POLL_SECONDS, Wait
from ._core.base.runtime import clock
from ._core.base.thread_runtime import Blocking
from ._core.base.values import check_seconds, fields, format_duration
from ._core.recipes.context import Context
from ._core.transport.request import Request
from .errors import Problem, WaitTimeout


class Barrier(Blocking["AsyncBarrier"]):
    """A barrier that opens each round once `count` named parties have arrived.

    q.barrier("tests-4711").arrive("shard-3", count=8)  # in each shard
    q.barrier("tests-4711").wait()  # before deploying
    """

    def arrive(self, party: str, count: int) -> None:
        """Record that `party` has arrived in round 1, without waiting for the others.

        Args:
            party: A unique name for this party. Keep it stable across restarts so that
                the party is only counted once.
            count: The total number of parties, up to 4,000. All the parties must agree
                on it.

        Raises:
            Problem: The code is `barrier-full` if there's one party too many,
                `barrier-mismatch` if the count or round is wrong, or `barrier-broken`
                if the barrier was aborted.
        """
        self._runtime.run(self._inner.arrive(party, count))

    def wait(self, *, round: int | None = None, wait: float | None = None) -> None:
        """Wait for the barrier, or one of its rounds, to open.

        A barrier that doesn't exist yet is considered closed. Without `round`, this
        waits for round 1, but fails if the barrier was aborted even after that round.

        Raises:
            WaitTimeout: The round didn't open within `wait` seconds.
            Problem: The code is `barrier-broken` if the barrier was aborted, or
                `barrier-not-found` if it expired or was deleted during the wait.
        """
        self._runtime.run(self._inner.wait(round=round, wait=wait))

    def arrive_and_wait(
        self, party: str, count: int, *, round: int, wait: float
    ) -> None:
        """Arrive in a round and wait for the other parties.

        Args:
            party: This party's name, as in `arrive`.
            count: The total number of parties, as in `arrive`.
            round: The round number, starting from 1. A party may repeat its latest
                round after a restart.
            wait: How long to wait, in seconds. A timeout is the only way to detect that
                a party has died.

        Raises:
            WaitTimeout: The round didn't open in time. Your arrival still counts, so
                either call this again or call `abort`.
            Problem: The request failed with one of the codes listed for `arrive` and
                `wait`.
        """
        self._runtime.run(
            self._inner.arrive_and_wait(party, count, round=round, wait=wait)
        )

    def abort(self, reason: str) -> None:
        """Permanently break all rounds that haven't opened, so their waiters fail."""
        self._runtime.run(self._inner.abort(reason))


class AsyncBarrier:
    """The asyncio version of `Barrier`, with the same arguments and errors."""

    def __init__(self, context: Context, name: str, ttl: float | None) -> None:
        check_seconds(ttl=ttl)
        self._channel = context.channel
        self._path = f"barriers/{segment(name)}"
        self._ttl = format_duration(ttl)

    async def arrive(self, party: str, count: int) -> None:
        """Record that `party` has arrived in round 1, without waiting for the
        others.
        """
        await self._channel.send(self._arrival(party, count, 1))

    async def wait(
        self, *, round: int | None = None, wait: float | None = None
    ) -> None:
        """Wait for the barrier, or one of its rounds, to open. See `Barrier.wait`."""
        if round is not None:
            _check_round(round)
        await self._poll(round, Wait.of(self._channel.runtime, wait))

    async def arrive_and_wait(
        self, party: str, count: int, *, round: int, wait: float
    ) -> None:
        """Arrive in a round and wait for the other parties."""
        _check_round(round)
        if wait is None:
            raise TypeError("wait must be a number of seconds, not None")
        limit = Wait.of(self._channel.runtime, wait)
        arrival = self._arrival(party, count, round)
        state = (await self._channel.send(arrival, limit.deadline)).json()
        if state["open"]:
            return
        try:
            await self._poll(round, limit, state["create_revision"])
        except WaitTimeout as timeout:
            raise WaitTimeout(f"{timeout}; your arrival still counts") from None

    async def abort(self, reason: str) -> None:
        """Permanently break all rounds that haven't opened, so their waiters fail."""
        body = fields(reason=reason, ttl=self._ttl)
        await self._channel.call("POST", f"{self._path}/abort", body)

    def _arrival(self, party: str, count: int, round: int) -> Request:
        body = fields(count=count, round=round, ttl=self._ttl)
        return Request("PUT", f"{self._path}/parties/{segment(party)}", body)

    async def _poll(
        self, round: int | None, wait: Wait, revision: int | None = None
    ) -> None:
        """Long-poll until the round opens.

        We send the barrier's `create_revision` so that the server can tell if the
        barrier was replaced between polls. If we don't know the revision yet, the first
        request doesn't wait.
        """

        until = wait.until if revision else 0
        while True:
            request = self._poll_request(round, until, revision)
            try:
                await self._channel.send(request, wait.deadline)
                return
            except Problem as problem:
                if problem.code != "wait-timeout":
                    raise
                if clock() >= wait.until:
                    raise WaitTimeout(problem.detail) from None
                revision = revision or problem.document.get("create_revision")
                until = wait.until

    def _poll_request(
        self, round: int | None, until: float, revision: int | None
    ) -> Request:
        """Build a long poll that ends by `until`, no matter when it's retried."""
        request = Request("GET", self._path)

        def update() -> None:
            request.poll = max(0, min(until - clock(), POLL_SECONDS))
            wait = format_duration(request.poll)
            request.path = with_query(
                self._path, round=round, wait=wait, create_revision=revision
            )

        update()
        request.before_attempt = update
        return request


def _check_round(round: int) -> None:
    # Unlike `check_counts`, this rejects None, which the server would treat as round 1.
    if not isinstance(round, int) or round < 1:
        raise ValueError(f"round must be a positive integer, not {round!r}")
