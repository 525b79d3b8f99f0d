"""Chooses the endpoint for each attempt, and moves the client between endpoints.

A timeout may only mean that the member is busy, and failing over would add to the load
with more handshakes. As long as keepalives are running, we leave it to them to decide
whether a member is down. A request that times out takes a detour through the next
endpoint instead.
"""

from collections.abc import Awaitable, Callable

from ...errors import Unavailable
from ..base.diagnostics import Hooks, log
from ..base.endpoints import Endpoint
from ..base.options import Options
from ..base.runtime import Exchange, Runtime, Task, sleep
from .decision import Route
from .request import Request
from .rotation import Rotation

FAILBACK_SECONDS = 10.0

Probe = Callable[[Endpoint], Awaitable[bool]]


class Failover:
    def __init__(
        self, runtime: Runtime, options: Options, hooks: Hooks, is_ready: Probe
    ) -> None:
        self._runtime = runtime
        self._hooks = hooks
        self._is_ready = is_ready
        self.endpoints = Rotation(runtime, options)
        # Where requests go after a timeout on the current endpoint.
        self._detour: Endpoint | None = None
        self.live_sessions: set[object] = set()
        self._failback: Task | None = None
        self._may_fail_back = options.endpoints_in_order
        self._last_failure = ""
        # The open long polls and streams. An exchange is removed as soon as it's
        # aborted.
        self.waits: dict[Exchange, Request] = {}

    def unavailable(self, outcome_unknown: bool = False) -> Unavailable:
        cause = self._last_failure or "timed out"
        return Unavailable(f"cluster unavailable: {cause}", outcome_unknown)

    def on_session_open(self, session: object) -> None:
        self.live_sessions.add(session)

    def on_session_end(self, session: object) -> None:
        self.live_sessions.discard(session)
        if not self.live_sessions:
            self.end_detour()

    def end_detour(self) -> None:
        self._detour = None

    def move_to(self, endpoint: Endpoint, reason: str) -> None:
        """Fail over to an endpoint that has just responded."""
        current = self.endpoints.current
        log.warning("%s: %s; failing over to %s", current, reason, endpoint)
        self._move(endpoint)
        self.abort_waits(current)

    def prefer(self, endpoint: Endpoint, reason: str) -> None:
        """Route later requests to an endpoint that answered faster than the current
        one.
        """
        if self.live_sessions:
            self._detour = endpoint
        else:
            self.move_to(endpoint, reason)

    def abort_waits(self, endpoint: Endpoint | None = None) -> None:
        """Restart the long polls and streams on one endpoint, or on all of them."""
        for exchange, request in list(self.waits.items()):
            if endpoint in (None, request.sent_to):
                del self.waits[exchange]
                exchange.abort()
        # Some of the polls and streams may still be waiting for a DNS lookup.
        self.endpoints.changed.notify()

    def stop_failback(self) -> None:
        self._may_fail_back = False
        if self._failback:
            self._failback.cancel()

    def _default_endpoint(self) -> Endpoint:
        """Return the endpoint that a new request should use."""
        detour = self._detour
        return detour if detour and detour in self.endpoints else self.endpoints.current

    def choose_endpoint(self, request: Request) -> Endpoint:
        """Choose the endpoint for an attempt.

        Every acknowledged keepalive clears the client-wide detour. If we relied on that
        detour alone, retries could alternate between two stalled members and never
        reach a third. Each request therefore keeps a detour of its own until the client
        switches endpoints.
        """
        if request.endpoint:
            return request.endpoint
        current = self.endpoints.current
        default = current if request.is_stream else self._default_endpoint()
        start, own = request.detour or (None, None)
        endpoint = own if start is current else default
        if not endpoint or endpoint not in self.endpoints:
            endpoint = current
        request.detour = current, endpoint
        return endpoint

    def take(self, route: Route, request: Request, reason: str) -> None:
        """Take the route that was decided on after an attempt failed."""
        failed = request.sent_to
        if route == "stay" or not failed:
            return
        self.endpoints.refresh(failed)
        if request.detour:
            request.detour = request.detour[0], self.endpoints.after(failed)
        if route == "abandon" and failed is not self._detour:
            self.abort_waits(failed)
        if route != "detour":
            self._fail_over(failed, reason)
        elif request.detour and failed is self._default_endpoint():
            self._advance_detour(failed)

    def _advance_detour(self, failed: Endpoint) -> None:
        following = self.endpoints.after(failed)
        self._detour = None if following is self.endpoints.current else following

    def mark_connected(self) -> None:
        self._last_failure = ""
        self._hooks.set_state("connected")

    def _fail_over(self, endpoint: Endpoint, failure: str) -> None:
        if endpoint is self.endpoints.current:
            self._move(self.endpoints.after(endpoint))
            if failure != self._last_failure:
                log.warning("%s; failing over to %s", failure, self.endpoints.current)
            self._last_failure = failure
            self._hooks.set_state("suspended")
        elif endpoint is self._detour:
            self._advance_detour(endpoint)

    def _move(self, endpoint: Endpoint) -> None:
        # Any streams that are on a detour move along with the client.
        self._abort_streams(except_at=(self.endpoints.current, endpoint))
        self.endpoints.move_to(endpoint)
        self.end_detour()
        if self._may_fail_back and not self._failback:
            self._failback = self._runtime.spawn(self._fail_back())

    async def _fail_back(self) -> None:
        """Probe the endpoints earlier in the list until we're back on the first
        name.
        """
        while self.endpoints.preferred():
            await sleep(self._runtime, FAILBACK_SECONDS)
            current = self.endpoints.current
            for endpoint in self.endpoints.preferred():
                if await self._is_ready(endpoint) and current is self.endpoints.current:
                    self._return_to(endpoint)
                    break
        self._failback = None

    def _return_to(self, endpoint: Endpoint) -> None:
        log.warning("failing back to preferred endpoint %s", endpoint)
        self._move(endpoint)
        self._abort_streams(except_at=(endpoint,))

    def _abort_streams(self, except_at: tuple[Endpoint, ...]) -> None:
        for exchange, request in list(self.waits.items()):
            if request.is_stream and request.sent_to not in except_at:
                del self.waits[exchange]
                exchange.abort()
