"""Tracks whether a session is alive, and sends the requests that depend on it."""

import os
import secrets
from collections.abc import Awaitable, Callable
from math import inf

from ...errors import Closed, Problem, Unavailable
from ...raw import Response
from ..base.diagnostics import OnError
from ..base.retry import Backoff
from ..base.runtime import Event, clock, sleep
from ..base.values import format_duration
from ..transport.channel import Channel
from ..transport.decision import Kind
from ..transport.request import AttemptFailed, Request
from .deadline import Deadline


class SessionEnded(Unavailable):
    """The request's session is gone, and the caller should continue with a new one."""


class Lease:
    """A session's ID and lifetime.

    Calls `on_gone(reason)` when a member reports that the session no longer exists.
    """

    def __init__(self, channel: Channel, on_gone: Callable[[str], None]) -> None:
        self.channel = channel
        self.id = f"{secrets.randbits(62) | 1 << 62:016x}"
        self.path = f"sessions/{self.id}"
        # There's no deadline until the session is open.
        self.deadline = Deadline(clock(), inf, inf, inf)
        # Set once the client stops renewing the session, which may still exist in the
        # cluster.
        self.ended = Event(channel.runtime)
        # True once the cluster no longer has the session or its claims.
        self.is_gone = False
        # True if the session ended because the client closed, but we're waiting for
        # holders to stop before deleting it.
        self.is_closing = False
        self._on_gone = on_gone
        self._pid = os.getpid()

    def check(self, *, to_release: bool = False) -> None:
        if not self.is_alive(to_release=to_release):
            raise SessionEnded("the session is no longer active")

    def is_alive(self, *, to_release: bool = False) -> bool:
        """Return whether the session can still be used.

        This checks the clock, since `ended` may not have been set yet if the process
        was just paused. A closing session can still send releases, so that one holder
        doesn't delay another's release.
        """
        has_ended = self.ended.is_set and not (to_release and self.is_closing)
        return not (has_ended or self.deadline.has_passed() or self.is_inherited())

    def is_inherited(self) -> bool:
        return self._pid != os.getpid()

    def open_request(self) -> Request:
        options = self.channel.options
        body = {"name": options.name, "ttl": format_duration(options.ttl)}
        return Request("PUT", self.path, body)

    def keepalive_request(self, kind: Kind = "repeatable") -> Request:
        path = f"{self.path}/keepalive"
        return Request("POST", path, kind=kind, is_paced=False, is_measured=False)

    async def release(self, request: Request) -> None:
        """Retry `try_release` until it succeeds."""
        await retry(self.channel, request.path, lambda: self.try_release(request, inf))

    async def try_release(self, request: Request, deadline: float) -> None:
        """Send a request that releases a claim or delivery.

        This also succeeds if there's nothing left to release, because the claim or
        delivery is already gone or the session has terminated.
        """
        request.is_paced = False
        try:
            await self.send(request, deadline, to_release=True)
        except SessionEnded:
            pass
        except Problem as problem:
            # An error without a code came from a proxy, so it proves nothing.
            if not problem.code or problem.status not in (404, 412):
                raise

    async def send(
        self,
        request: Request,
        deadline: float,
        *,
        to_release: bool = False,
        check: Callable[[], None] | None = None,
    ) -> Response:
        """Send a request, raising `SessionEnded` if the session terminates.

        `check` runs before each attempt, and can raise to prevent it.
        """

        def check_needed() -> None:
            self.check(to_release=to_release)
            if check:
                check()

        try:
            return await self.channel.transport.send(request, deadline, check_needed)
        except Problem as problem:
            if problem.code != "session-not-found":
                raise
            self.mark_gone(problem.detail)
            raise SessionEnded(problem.detail) from problem

    def handle_error(self, error: Exception) -> None:
        """Handle an error from a background request, which has no caller to raise it
        to.
        """
        if isinstance(error, Problem) and error.code == "session-not-found":
            self.mark_gone(error.detail)
        elif self.is_alive() and not isinstance(error, AttemptFailed):
            self.channel.hooks.report(f"session {self.id}", error)

    def mark_gone(self, reason: str) -> None:
        self.is_gone = True
        self._on_gone(reason)


async def retry(
    channel: Channel,
    subject: str,
    step: Callable[[], Awaitable[object]],
    on_error: OnError | None = None,
) -> None:
    """Retry background work until it succeeds, reporting errors along the way."""
    backoff = Backoff()
    while True:
        try:
            await step()
            return
        except Exception as error:
            report(channel, subject, error, on_error)
        await sleep(channel.runtime, backoff.next())


def report(
    channel: Channel, subject: str, error: Exception, on_error: OnError | None
) -> None:
    """Report an error from background work.

    We don't report that the session ended or the client closed, since the application
    already knows.
    """
    if not channel.is_closed and not isinstance(error, SessionEnded | Closed):
        channel.hooks.report(subject, error, on_error)
