"""Leader election."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Any

from ._core.base.diagnostics import OnError
from ._core.base.endpoints import segment
from ._core.base.runtime import sleep
from ._core.base.thread_runtime import Blocking
from ._core.base.values import as_text, value_of
from ._core.claims.claim import Target
from ._core.claims.hold import Hold, Plan
from ._core.recipes.context import Context
from ._core.recipes.leader_health import LeaderHealth
from ._core.recipes.service import Service
from .handle import AsyncHeld, Held
from .lock import AsyncLock, Lock
from .worker import AsyncWorker, Worker

_SECONDS_BETWEEN_TERMS = 1.0


@dataclass(frozen=True)
class Leader:
    """An election's leader, with its proclaimed value, fencing token, and client
    name.
    """

    value: str
    token: int
    name: str | None = None


class Election(Blocking["AsyncElection"]):
    """An election that makes one replica the leader and lets the others find it.

    def lead(term):
        while not term.lost.wait(60):
            send_report(term.token)

    q.election("reporter").run("10.0.0.7:8080", lead)
    """

    def campaign(self, value: str, *, wait: float | None = None) -> Held:
        """Wait to become the leader for a single term.

        `wait` and the errors are the same as for `Quorate.lock`. The handle's `lost` is
        also set when `close` starts, at which point you should stop working and release
        the handle.
        """
        return Lock(self._runtime, self._inner._plan(value, wait), Held).acquire()

    def run(
        self,
        value: str,
        lead: Callable[[Held], None],
        *,
        health: Callable[[], object] | None = None,
        on_error: OnError | None = None,
    ) -> Worker:
        """Campaign in the background, and run `lead` in a thread for each term.

        Args:
            value: A value for other clients to see, such as this replica's address.
            lead: The function to run as leader. It must return once `term.lost` is set,
                which happens when leadership is lost or when `stop` or `close` starts.
                The client only resigns after `lead` returns, and then campaigns again
                unless the worker has been stopped.
            health: A health check, which fails by raising an exception or returning
                `False`. It runs in the background every second during a term. Once
                failing or hanging checks add up to 10 seconds, `term.lost` is set, and
                the client resigns when `lead` returns or after a third of the TTL. It
                doesn't campaign again until `lead` has returned and a check has passed.
            on_error: A hook that receives errors from `lead`, `health`, and the
                campaign.
        """
        plan = self._inner._plan(value, None)
        make_handle = partial(Held, self._runtime)
        campaign = _Campaign(
            self._inner._context, plan, lead, make_handle, health, on_error
        )
        self._runtime.locked(campaign.start)
        return Worker(self._runtime, AsyncWorker(campaign))

    def leader(self) -> Leader | None:
        """Return the current leader, or None if there isn't one."""
        return self._runtime.run(self._inner.leader())

    def observe(self) -> Generator[Leader | None]:
        """Yield the current leader and then each change, until the client closes."""
        return self._runtime.iterate(self._inner.observe())


class AsyncElection:
    """The asyncio version of `Election`."""

    def __init__(self, context: Context, name: str) -> None:
        self._context = context
        self._channel = context.channel
        self._path = f"elections/{segment(name)}"

    def campaign(
        self, value: str, *, wait: float | None = None
    ) -> AsyncLock[AsyncHeld]:
        """Wait to become the leader for a single term, showing `value` to others.

        Use the result with `async with`, or await it to get an `AsyncHeld`. This raises
        `LockHeld` after `wait` seconds. See `Quorate.lock` for the other errors.
        """
        return AsyncLock(self._plan(value, wait), AsyncHeld)

    async def run(
        self,
        value: str,
        lead: Callable[[AsyncHeld], Awaitable[object]],
        *,
        health: Callable[[], object] | None = None,
        on_error: OnError | None = None,
    ) -> AsyncWorker:
        """Campaign in the background, and run `lead` in a task for each term.

        If `lead` doesn't return when leadership is lost, or by the end of the drain
        period, the client cancels it and resigns a third of the TTL later.

        `health` may be an `async def` function. It runs on the event loop, so it must
        not block.

        This returns the worker. See `Election.run` for the arguments.
        """
        plan = self._plan(value, None)
        campaign = _Campaign(self._context, plan, lead, AsyncHeld, health, on_error)
        campaign.start()
        return AsyncWorker(campaign)

    async def leader(self) -> Leader | None:
        """Return the current leader, or None if there isn't one."""
        leader = (await self._channel.call("GET", self._path)).get("leader")
        return _leader_of(leader) if leader else None

    async def observe(self) -> AsyncGenerator[Leader | None]:
        """Yield the current leader and then each change, until the client closes."""
        previous: object = object()
        async with aclosing(self._channel.events(f"{self._path}/events")) as events:
            async for event in events:
                if event.event in ("leader", "proclaimed", "no-leader"):
                    leader = (
                        None if event.event == "no-leader" else _leader_of(event.data)
                    )
                    if leader != previous:
                        previous = leader
                        yield leader

    def _plan(self, value: str, wait: float | None) -> Plan:
        if not isinstance(value, str):
            raise TypeError(f"candidate value must be a str, not {value!r}")
        return self._context.plan([Target(self._path, {"value": value})], wait, None)


class _Campaign(Service):
    """A service that campaigns and then leads, one term after another."""

    def __init__(
        self,
        context: Context,
        plan: Plan,
        lead: Callable[[Any], object],
        make_handle: Callable[[Hold], Held | AsyncHeld],
        health: Callable[[], object] | None,
        on_error: OnError | None,
    ) -> None:
        super().__init__(context.channel, context.services, plan.name, on_error)
        self.channel.runtime.check_callable(lead)
        if health is not None:
            self.channel.runtime.check_callable(health)
        self._health = health
        self._plan = plan
        self._lead = lead
        self._make_handle = make_handle

    async def step(self) -> None:
        hold = Hold(self._plan)
        term = self._make_handle(hold)
        await hold.acquire()
        self.start_holder(hold, partial(self.channel.runtime.call, self._lead, term))
        await self._wait_for_term(hold)
        await self.channel.changed.wait_for(lambda: not hold.is_winding_down)
        await sleep(self.channel.runtime, _SECONDS_BETWEEN_TERMS)

    async def _wait_for_term(self, hold: Hold) -> None:
        """Wait until the leader has stopped, and is healthy enough to lead again."""
        if self._health is None:
            await self.changed.wait_for(lambda: not self.holders)
            return
        checks = LeaderHealth(hold, self._health, self.on_error)
        checks.start()
        try:
            await self.changed.wait_for(lambda: not self.holders)
            await checks.wait_until_fit()
        finally:
            checks.stop()


def _leader_of(document: dict[str, Any]) -> Leader:
    return Leader(as_text(value_of(document)), document["token"], document.get("name"))
