"""Provides calls and event streams that stop when the client closes."""

from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing, suppress
from contextvars import ContextVar
from typing import Any

from ...errors import Closed
from ...raw import Response, StreamEvent
from ..base.diagnostics import Hooks
from ..base.options import Options
from ..base.retry import Backoff
from ..base.runtime import Event, Runtime, clock
from .request import AttemptFailed, Request
from .transport import Transport

STREAM_SILENCE_SECONDS = 15.0
CONTROL_EVENTS = ("progress", "auth-expired")

handler_owner = ContextVar[object]("handler_owner", default=None)
"""While an application's handler is running, this is the object that invoked it."""


class Channel:
    """A client's access to the cluster, which goes from open to draining to closed."""

    def __init__(self, runtime: Runtime, options: Options) -> None:
        self.runtime = runtime
        self.options = options
        self.is_draining = False
        self.is_closed = False
        # Wakes the tasks that are backing off or waiting for holders, so that they
        # check again.
        self.changed = Event(runtime)
        # Resets the whole client in a forked child. The runtime only has a weak
        # reference to it.
        self.on_fork: Callable[[], None] = lambda: None
        self.reset()

    def reset(self) -> None:
        """Create or recreate the state that a forked child can't share with its
        parent.
        """
        self.hooks = Hooks(self.runtime, self.options.on_state, self.options.on_error)
        self.transport = Transport(self.runtime, self.options, self.hooks)
        # True once a stream that was cut has cost a waiter its place in a queue.
        self.has_lost_place = False

    async def call(
        self,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
        *,
        deadline: float | None = None,
    ) -> Any:
        """Send a request and return the response's JSON."""
        request = Request(method, path, body, dict(headers or {}))
        return (await self.send(request, deadline)).json()

    async def send(self, request: Request, deadline: float | None = None) -> Response:
        check = self.check_may_wait if request.poll else self.check_open
        return await self.transport.send(request, deadline or self.deadline(), check)

    async def events(
        self, path: str, headers: Mapping[str, str] | None = None
    ) -> AsyncGenerator[StreamEvent]:
        """Yield a stream's events, reconnecting as needed, until the client closes."""
        self.check_may_wait()
        request = Request(
            "GET", path, None, dict(headers or {}), poll=STREAM_SILENCE_SECONDS
        )
        backoff = Backoff()
        while self.may_wait():
            with suppress(AttemptFailed):
                async with aclosing(self._complete_events(request)) as events:
                    async for event in events:
                        backoff.reset()
                        if event.id:
                            request.headers["last-event-id"] = event.id
                        if event.event not in CONTROL_EVENTS:
                            yield event
            await self.wait_to_reconnect(backoff)

    async def wait_to_reconnect(self, backoff: Backoff) -> None:
        await self.transport.pacing.wait_to_reconnect(
            self.changed, lambda: not self.may_wait(), backoff.next()
        )

    def deadline(self) -> float:
        return clock() + self.options.timeout

    def check_open(self) -> None:
        if self.is_closed:
            raise Closed("the client is closed")

    def may_wait(self) -> bool:
        """Return whether the caller may wait for other clients, as when acquiring a
        lock.

        A drain rejects new work but lets running handlers finish, so they're still
        allowed to wait.
        """
        is_in_handler = handler_owner.get() is not None
        return not self.is_draining or (is_in_handler and not self.is_closed)

    def check_may_wait(self) -> None:
        if not self.may_wait():
            raise Closed("the client is closed")

    async def _complete_events(self, request: Request) -> AsyncGenerator[StreamEvent]:
        """Yield the events from one connection, buffering a large event until it's
        complete.

        All of an event's parts are sent again after a disconnect, so without buffering
        the caller would see duplicates.
        """
        parts: list[StreamEvent] = []
        async with aclosing(self.transport.stream(request)) as events:
            async for event in events:
                if event and event.event == "part":
                    parts.append(event)
                elif event:
                    if event.id and event.event not in CONTROL_EVENTS:
                        for part in parts:
                            yield part
                        parts.clear()
                    yield event
