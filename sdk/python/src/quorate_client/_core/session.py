"""Sessions. The client counts one as lost before any member can end it.

After a missed deadline, holders need time to stop. So the client signals the loss at
once, but frees nothing until they have stopped, or the TTL is over.
"""

import secrets
from contextlib import aclosing, suppress
from math import inf
from typing import TYPE_CHECKING, Any

from ..errors import Problem, QuorateError, Unavailable
from ..raw import Response, StreamEvent
from .deadline import TTL_FRACTION, Deadline
from .diagnostics import log
from .reconcile import Reconciler
from .renewal import Renewal
from .retry import RESPONSE_SECONDS, Backoff
from .runtime import Event, Task, clock, sleep
from .transport import AttemptFailed, Request
from .values import fields, format_duration, parse_duration

if TYPE_CHECKING:
    from .context import Context

IDLE_SECONDS = 1.0
LONGEST_SILENCE_SECONDS = 20.0

TICK_SECONDS = 0.2
"""Timers stand still while the machine sleeps, so a session reads the clock often."""


class SessionEnded(Unavailable):
    """The session of a request has ended. The caller continues with a new one."""


class Use:
    """Something that needs a session. A session has one use for each `key`."""

    def __init__(self, context: "Context", key: str | None = None) -> None:
        self.context = context
        self.key = key or secrets.token_hex(8)
        self.token = 0
        self.session: Session | None = None
        self.changed = Event(context.runtime)

    async def attach(self, deadline: float, *, dedicated: bool = False) -> "Session":
        """Returns the open session of this use. A `dedicated` one ends with the use."""
        while True:
            if not (self.session and self.session.is_alive()):
                self.detach()
                self.bind(self._choose_session(dedicated=dedicated))
            session = self.session
            assert session
            if not session.opened.is_set and not await session.opened.wait(deadline):
                raise self.context.transport.unavailable()
            if session.refusal:
                raise session.refusal
            if session.is_alive():
                return session

    def bind(self, session: "Session") -> None:
        self.session = session
        session.uses[self.key] = self

    def detach(self) -> None:
        if session := self.session:
            self.session = None
            del session.uses[self.key]
            session.used_at = clock()
            if session.is_dedicated:
                session.end("it is no longer needed")

    def on_session_end(self, reason: str) -> None:
        self.changed.notify()

    def awaits_grant(self) -> bool:
        return False

    def evict(self) -> None:
        """Tells a holder that its ended session waits for it no longer."""

    def on_event(self, event: str, data: dict[str, Any]) -> None:
        """Gets the session's events about the resource `key`."""

    def _choose_session(self, *, dedicated: bool) -> "Session":
        self.context.check_open()
        if not dedicated:
            for session in self.context.sessions:
                if session.accepts(self.key):
                    return session
        return Session(self.context, dedicated=dedicated)


class Session:
    """Opens a session, keeps it alive while it has uses, and deletes it."""

    def __init__(self, context: "Context", *, dedicated: bool) -> None:
        self.context = context
        self.id = f"{secrets.randbits(62) | 1 << 62:016x}"
        self.path = f"sessions/{self.id}"
        self.is_dedicated = dedicated
        self.uses: dict[str, Use] = {}
        # The claims and deliveries with which the program still works.
        self.holders: set[Use] = set()
        self.retired_keys: set[str] = set()
        self.used_at = clock()
        self.opened = Event(context.runtime)
        self.ended = Event(context.runtime)
        self.refusal: Exception | None = None
        self.reconciler = Reconciler(self)
        # A session has no deadline until it is open.
        self._deadline = Deadline(clock(), ttl=inf, grace=None)
        self._keepalive: Task | None = None
        context.sessions.append(self)
        self.task = context.runtime.spawn(self._run())

    def is_alive(self) -> bool:
        """Reads the clock, so it is right just after a pause of the process."""
        return not self.ended.is_set and not self.is_overdue()

    def is_overdue(self) -> bool:
        return self._deadline.has_passed()

    def accepts(self, key: str) -> bool:
        is_taken = self.is_dedicated or key in self.uses or key in self.retired_keys
        return not is_taken and self.is_alive()

    def check(self) -> None:
        if not self.is_alive():
            raise SessionEnded("the session has ended")

    async def send(self, request: Request, deadline: float) -> Response:
        """Sends a request that is pointless after the end of the session."""
        try:
            return await self.context.transport.send(request, deadline, self.check)
        except Problem as problem:
            if problem.code != "session-not-found":
                raise
            self.lose(problem.detail)
            raise SessionEnded(problem.detail) from problem

    async def try_confirm(self, request: Request, deadline: float) -> None:
        """Sends a release or an acknowledgement. Raises unless it is confirmed."""
        try:
            await self.send(request, deadline)
        except SessionEnded:
            pass
        except Problem as problem:
            if not problem.code or problem.status not in (404, 412):
                raise

    async def confirm(self, request: Request) -> None:
        """Repeats a request until a member confirms it, or the session ends."""
        await self.context.retry(request.path, lambda: self.try_confirm(request, inf))

    def open_request(self) -> Request:
        options = self.context.options
        body = fields(
            name=options.name,
            ttl=format_duration(options.ttl),
            disconnect_grace=format_duration(options.disconnect_grace),
        )
        return Request("PUT", self.path, body)

    def lose(self, reason: str) -> None:
        if not self.ended.is_set:
            log.warning("session %s is lost: %s", self.id, reason)
            self.context.hooks.set_state("lost")
            self.end(reason)

    def end(self, reason: str) -> None:
        if not self.ended.is_set:
            self.ended.set()
            self.opened.set()
            for use in list(self.uses.values()):
                use.on_session_end(reason)

    async def _run(self) -> None:
        request = self.open_request()
        try:
            if await self._open(request):
                stream = self.context.runtime.spawn(self._follow())
                await self._supervise()
                # The stream stays open meanwhile, since its end starts the grace.
                await self._wait_for_holders()
                stream.cancel()
            elif not request.outcome_unknown:
                return
            await self._delete()
        finally:
            self.end("the client stopped")
            self.context.sessions.remove(self)

    async def _open(self, request: Request) -> bool:
        def check_needed() -> None:
            if not self.uses:
                self.end("it is no longer needed")
            self.check()

        try:
            response = await self.context.transport.send(request, inf, check_needed)
            if response.status != 201:
                # An earlier attempt opened the session, at an unknown time.
                request = Request("POST", f"{self.path}/keepalive")
                await self.send(request, inf)
            lifetime = response.json()
            grace = lifetime.get("disconnect_grace")
            self._deadline = Deadline(
                request.sent_at,
                parse_duration(lifetime["ttl"]),
                None if grace is None else parse_duration(grace),
            )
        except SessionEnded:
            return False
        except Exception as error:
            self.refusal = error
            self.end(str(error))
            return False
        self.opened.set()
        return True

    async def _supervise(self) -> None:
        """Watches the clock. Requests run in other tasks, since they can hang."""
        deadline = self._deadline
        while self.is_alive():
            if not self.uses and clock() > self.used_at + IDLE_SECONDS:
                self.end("it is no longer needed")
                break
            is_due = deadline.is_keepalive_due()
            if is_due and (not self._keepalive or self._keepalive.done.is_set):
                renewal = Renewal(self, deadline)
                self._keepalive = self.context.runtime.spawn(renewal.run())
            self.reconciler.start_if_due()
            wake_at = deadline.lost_at if is_due else deadline.keepalive_at
            await self.ended.wait(min(clock() + TICK_SECONDS, wake_at))
        self.lose("no member confirmed it before its deadline")

    async def _wait_for_holders(self) -> None:
        while (
            self.holders
            and self.is_overdue()
            and clock() < self._deadline.expires_at
            and not self.context.is_closed
        ):
            await sleep(self.context.runtime, TICK_SECONDS)
        for holder in list(self.holders):
            holder.evict()

    async def _delete(self) -> None:
        """Spares other clients the wait for the TTL."""
        deadline = clock() + self.context.options.ttl
        path = f"{self.path}?lost=true" if self.is_overdue() else self.path
        while clock() < deadline:
            with suppress(QuorateError, OSError, ValueError):
                await self.context.transport.send(
                    Request("DELETE", path), deadline, lambda: None
                )
                return
            await sleep(self.context.runtime, RESPONSE_SECONDS)

    async def _follow(self) -> None:
        silence = min(TTL_FRACTION * self._deadline.ttl, LONGEST_SILENCE_SECONDS)
        # A stream that followed a failover would start the grace.
        pinned = self.context.options.disconnect_grace is not None
        backoff = Backoff(longest=1.0)
        while self.is_alive():
            request = Request("GET", f"{self.path}/events", poll=silence, pinned=pinned)
            try:
                async with aclosing(self.context.transport.stream(request)) as events:
                    async for event in events:
                        self._handle_line(event)
                        backoff.reset()
            except Exception as error:
                self.handle_error(error)
            await sleep(self.context.runtime, backoff.next())
            if not pinned:
                await self.context.transport.reconnects.wait(self._has_waiters)

    def _has_waiters(self) -> bool:
        return any(use.awaits_grant() for use in self.uses.values())

    def _handle_line(self, line: StreamEvent | None) -> None:
        if not line or not self.is_alive():
            return
        if line.event == "ended":
            self.lose("a member ended it")
        else:
            self.reconciler.on_event(line.event, line.data)

    def handle_error(self, error: Exception) -> None:
        if isinstance(error, Problem) and error.code == "session-not-found":
            self.lose(error.detail)
        elif self.is_alive() and not isinstance(error, AttemptFailed):
            self.context.hooks.report(f"session {self.id}", error)
