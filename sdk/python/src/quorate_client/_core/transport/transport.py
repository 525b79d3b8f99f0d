"""Sends requests to members, handling retries, failover, and authentication.

A timeout may only mean that the member is busy, and failing over would add to the load
with more handshakes. As long as keepalives are running, we leave it to them to decide
whether a member is down. A request that times out takes a detour through the next
endpoint instead.
"""

import json
import re
import ssl
import uuid
from collections import OrderedDict
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass, field
from math import inf

from ...errors import Problem, Unavailable
from ...raw import Response, StreamEvent
from ..base.diagnostics import Hooks, log, traced
from ..base.endpoints import Endpoint
from ..base.options import Options, clean_token
from ..base.retry import Backoff
from ..base.runtime import (
    Broken,
    Event,
    Exchange,
    HandshakeClosed,
    Runtime,
    Task,
    clock,
    sleep,
)
from ..base.values import encode, parse_duration
from .pacing import ATTEMPT_SECONDS, Pacing
from .rotation import Rotation

# How each version of OpenSSL reports a plain HTTP response to its handshake.
_NOT_TLS = re.compile("wrong version number|record layer failure|length too long")


FAILBACK_SECONDS = 10.0
PARALLEL_REQUESTS = 64
SHEDDING_SECONDS = 0.5
"""If a handshake runs this long before the member closes it, the member is overloaded
rather than down.
"""
LONGEST_BACKOFF_SECONDS = 1.0
LOCAL_LOGIN = {"grpc-metadata-quorate-local-login": "true"}
LOGIN_PATH = "/v3/auth/authenticate"
PLACEHOLDER_TOKEN = "anonymous"
"""Members ignore this token until authentication is enabled.

After that, they respond with a 401, which makes the client log in.
"""


@dataclass(eq=False, repr=False)
class Request:
    """A request, along with the state from its attempts so far.

    All of a stream's connections share the same `Request`.
    """

    method: str
    # A relative path refers to the client's namespace.
    path: str
    body: object = None
    headers: dict[str, str] = field(default_factory=dict)
    _: KW_ONLY
    # How many seconds the member may wait before responding, or how long a stream may
    # stay silent.
    poll: float = 0
    # Whether the request is safe to repeat, either because a duplicate is harmless or
    # because it has an idempotency key. If it isn't, a retry could overwrite another
    # client's later write, so the call fails when the outcome is unknown.
    is_repeatable: bool = True
    # The endpoint that the request is pinned to, or None to let the client choose.
    endpoint: Endpoint | None = None
    # Whether a timeout may trigger a failover or send other requests on a detour.
    fails_over_at_timeout: bool = True
    # Whether retries are delayed when the cluster is overloaded.
    is_paced: bool = True
    # Whether the request's duration affects the timeouts of later requests. Long polls
    # are never measured.
    is_measured: bool = True
    # Whether to log in using the request's own endpoint, which verifies the password
    # without a quorum.
    logs_in_locally: bool = False
    # Whether an earlier attempt at this keepalive is still in flight. That attempt may
    # be in the middle of logging in.
    is_hedge: bool = False

    def __post_init__(self) -> None:
        # Returns the earliest deadline of any call that's waiting for this background
        # request.
        self.needed_by: Callable[[], float] = lambda: inf
        # The endpoint that was current when the attempt started, and the endpoint to
        # use for the next attempt.
        self.detour: tuple[Endpoint, Endpoint] | None = None
        self.respond_by: float | None = None
        self.sent_at = 0.0
        self.outcome_unknown = False
        self.headers = {name.lower(): value for name, value in self.headers.items()}
        self.data: bytes | None = None
        if self.body is not None:
            self.data, media_type = encode(self.body)
            self.headers.setdefault("content-type", media_type)
        if self.method == "POST" and self.is_repeatable:
            self.headers = new_idempotency_key() | self.headers


def new_idempotency_key() -> dict[str, str]:
    """Return a header that makes a write apply only once across all of its attempts."""
    return {"idempotency-key": str(uuid.uuid4())}


class AttemptFailed(Unavailable):
    """A single attempt failed, and the request can be retried."""

    retry_after = 0.0
    was_aborted = False


class Transport:
    """Chooses the endpoint for each attempt and manages the access token."""

    def __init__(self, runtime: Runtime, options: Options, hooks: Hooks) -> None:
        self._runtime = runtime
        self._options = options
        self._hooks = hooks
        self.pacing = Pacing()
        runtime.on_connected = self.pacing.on_connected
        self.endpoints = Rotation(runtime, options)
        # Where requests go after a timeout on the current endpoint.
        self._detour: Endpoint | None = None
        self._live_sessions: set[object] = set()
        self._failback: Task | None = None
        self._may_fail_back = options.endpoints_in_order
        self._last_failure = ""
        # The open long polls and streams. An exchange is removed as soon as it's
        # aborted.
        self._abortable: dict[Exchange, Endpoint] = {}
        self._streams: set[Exchange] = set()
        self._permits = Permits(runtime, PARALLEL_REQUESTS)
        self._token = options.token if isinstance(options.token, str) else None
        self._token_permit = Permits(runtime, 1)

    async def send(
        self, request: Request, deadline: float, check: Callable[[], None]
    ) -> Response:
        """Retry a request until it gets a response, the deadline passes, or `check`
        raises.
        """
        backoff = Backoff(longest=LONGEST_BACKOFF_SECONDS)
        timeout = self.pacing.first_timeout
        was_unauthorized = False
        request.respond_by = None if request.is_repeatable else deadline
        with traced(request.method, request.path, request.headers):
            while clock() < deadline:
                try:
                    return await self._attempt_with_permit(
                        request, timeout, deadline, check
                    )
                except AttemptFailed as failure:
                    if request.outcome_unknown and not request.is_repeatable:
                        reason = f"the write may have taken effect: {failure}"
                        raise Unavailable(reason, outcome_unknown=True) from failure
                    if isinstance(failure.__cause__, TimeoutError):
                        timeout = min(2 * timeout, max(timeout, self._options.timeout))
                    delay = max(backoff.next(), failure.retry_after)
                    is_paced = request.is_paced and not failure.was_aborted
                except Problem as problem:
                    if problem.status != 401 or was_unauthorized:
                        raise
                    was_unauthorized = True
                    continue
                was_unauthorized = False
                pace = self.pacing.retry_delay() if is_paced else 0
                await self._wait_to_retry(request, delay, pace, deadline, check)
            is_write = request.method not in ("GET", "HEAD")
            raise self.unavailable(outcome_unknown=is_write and request.outcome_unknown)

    def unavailable(self, *, outcome_unknown: bool = False) -> Unavailable:
        cause = self._last_failure or "timed out"
        return Unavailable(f"cluster unavailable: {cause}", outcome_unknown)

    async def attempt(self, request: Request, timeout: float) -> Response:
        """Make a single attempt at a request, using a single endpoint."""
        if request.logs_in_locally and self._options.user:
            # We don't cache this access token, since it's read-only and only valid on
            # this member.
            token = await self._log_in(timeout, LOCAL_LOGIN, request.endpoint)
            request.headers["authorization"] = f"Bearer {token}"
        else:
            await self._authorize(request, timeout)
        endpoint = self._route(request, self._default_endpoint())
        exchange = self._begin(request, endpoint, timeout)
        try:
            status, headers = await self._send(exchange, request, endpoint)
            response = Response(status, headers, await exchange.read())
        except Broken as broken:
            error = broken.error
            raise self._handle_broken(request, endpoint, exchange, error) from error
        finally:
            self._end(exchange, endpoint)
        self._check_response(request, endpoint, response)
        return response

    async def stream(self, request: Request) -> AsyncGenerator[StreamEvent | None]:
        """Yield the events from one connection until it's silent for `request.poll`
        seconds.

        A heartbeat is yielded as None.
        """
        request.headers["accept"] = "application/x-ndjson"
        await self._authorize(request, request.poll)
        endpoint = self._route(request, self.endpoints.current)
        exchange = self._begin(request, endpoint, request.poll)
        self._streams.add(exchange)
        try:
            status, headers = await self._send(exchange, request, endpoint)
            body = b"" if status == 200 else await exchange.read()
            self._check_response(request, endpoint, Response(status, headers, body))
            if "ndjson" not in headers.get("content-type", ""):
                raise ValueError(f"{request.path} is not an event stream")
            # The stream is open. If it goes silent later, the problem may be limited to
            # this connection, so we'll reconnect to the current endpoint.
            request.detour = None
            # A line can be many megabytes long, so make sure we only scan each chunk
            # once.
            line = bytearray()
            while chunk := await exchange.read_chunk():
                *ends, rest = chunk.split(b"\n")
                for end in ends:
                    event = parse_line(line + end)
                    line.clear()
                    if event and event.event == "goaway":
                        self.abort_waits(endpoint)
                        raise self._fail_over(
                            endpoint,
                            "the member asked the client to reconnect (goaway)",
                        )
                    yield event
                line += rest
        except Broken as broken:
            error = broken.error
            raise self._handle_broken(request, endpoint, exchange, error) from error
        finally:
            self._end(exchange, endpoint)

    def on_session_open(self, session: object) -> None:
        self._live_sessions.add(session)

    def on_session_end(self, session: object) -> None:
        self._live_sessions.discard(session)
        if not self._live_sessions:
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
        if self._live_sessions:
            self._detour = endpoint
        else:
            self.move_to(endpoint, reason)

    def abort_waits(self, endpoint: Endpoint | None = None) -> None:
        """Restart the long polls and streams on one endpoint, or on all of them."""
        for exchange, target in list(self._abortable.items()):
            if endpoint in (None, target):
                del self._abortable[exchange]
                exchange.abort()
        # Some of the polls and streams may still be waiting for a DNS lookup.
        self.endpoints.changed.notify()

    def stop_failback(self) -> None:
        self._may_fail_back = False
        if self._failback:
            self._failback.cancel()

    async def _attempt_with_permit(
        self,
        request: Request,
        timeout: float,
        deadline: float,
        check: Callable[[], None],
    ) -> Response:
        def attempt() -> Awaitable[Response]:
            check()
            remaining = max(deadline - clock(), 0.001)
            return self.attempt(request, min(timeout + request.poll, remaining))

        if request.poll:
            return await attempt()
        return await self._permits.run(attempt, deadline)

    async def _wait_to_retry(
        self,
        request: Request,
        backoff: float,
        pace: float,
        deadline: float,
        check: Callable[[], None],
    ) -> None:
        """Sleep for `backoff` or `pace` seconds, whichever is longer.

        `pace` is capped at half of the remaining time so that the retry can still
        succeed. During a long sleep, we periodically call `check`, which can abort the
        wait by raising.
        """
        began = clock()

        def remaining() -> float:
            half = (min(deadline, request.needed_by()) - began) / 2
            return min(began + max(backoff, min(pace, half)), deadline) - clock()

        while remaining() > LONGEST_BACKOFF_SECONDS:
            await sleep(self._runtime, LONGEST_BACKOFF_SECONDS)
            check()
        await sleep(self._runtime, remaining())

    def _default_endpoint(self) -> Endpoint:
        """Return the endpoint that a new request should use."""
        detour = self._detour
        return detour if detour and detour in self.endpoints else self.endpoints.current

    def _route(self, request: Request, default: Endpoint) -> Endpoint:
        """Choose the endpoint for an attempt.

        Every acknowledged keepalive clears the client-wide detour. If we relied on that
        detour alone, retries could alternate between two stalled members and never
        reach a third. Each request therefore keeps a detour of its own until the client
        switches endpoints.
        """
        if request.endpoint:
            return request.endpoint
        current = self.endpoints.current
        start, own = request.detour or (None, None)
        endpoint = own if start is current else default
        if not endpoint or endpoint not in self.endpoints:
            endpoint = current
        request.detour = current, endpoint
        return endpoint

    def _begin(self, request: Request, endpoint: Endpoint, timeout: float) -> Exchange:
        exchange = self._runtime.exchange(endpoint, timeout, is_long=request.poll > 0)
        exchange.respond_by = request.respond_by
        endpoint.exchanges += 1
        if request.poll:
            self._abortable[exchange] = endpoint
        return exchange

    async def _send(
        self, exchange: Exchange, request: Request, endpoint: Endpoint
    ) -> tuple[int, dict[str, str]]:
        if not endpoint.ip:
            deadline = clock() + exchange.timeout
            await self.endpoints.resolve(
                endpoint, deadline, lambda: self._was_aborted(request, exchange)
            )
            if exchange not in self._streams:
                exchange.timeout = max(deadline - clock(), 0.001)
        path = request.path
        if not path.startswith("/"):
            path = f"{self._options.base}/{path}"
        request.sent_at = clock()
        head = await exchange.send(request.method, path, request.headers, request.data)
        request.outcome_unknown |= exchange.was_repeated
        return head

    def _end(self, exchange: Exchange, endpoint: Endpoint) -> None:
        self._abortable.pop(exchange, None)
        self._streams.discard(exchange)
        exchange.close()
        endpoint.exchanges -= 1
        self.endpoints.disconnect_if_dropped(endpoint)

    def _was_aborted(self, request: Request, exchange: Exchange) -> bool:
        return request.poll > 0 and exchange not in self._abortable

    def _handle_broken(
        self, request: Request, endpoint: Endpoint, exchange: Exchange, error: OSError
    ) -> AttemptFailed:
        """Choose between a detour and a failover, and return the error to raise."""
        request.outcome_unknown |= exchange.may_be_sent
        if self._was_aborted(request, exchange):
            request.detour = None
            failure = AttemptFailed("the client aborted the request")
            failure.was_aborted = True
            return failure
        is_slow = isinstance(error, TimeoutError)
        if isinstance(error, HandshakeClosed):
            self.pacing.on_handshake_closed(error.seconds)
            is_slow = error.seconds >= SHEDDING_SECONDS
        reason = str(error) or type(error).__name__
        self._advance_own_detour(request, endpoint)
        if is_slow and (self._live_sessions or not request.fails_over_at_timeout):
            self.endpoints.refresh(endpoint)
            may_detour = request.detour and request.fails_over_at_timeout
            if may_detour and endpoint is self._default_endpoint():
                self._advance_detour(endpoint)
            return AttemptFailed(f"{endpoint}: {reason}")
        failure = self._fail_over(endpoint, reason)
        if isinstance(error, ssl.SSLCertVerificationError):
            raise error
        if isinstance(error, ssl.SSLError) and _NOT_TLS.search(reason):
            raise ValueError(
                f"{endpoint.url} doesn't use TLS; if you really want an unencrypted "
                "connection, start the address with http://"
            ) from error
        if is_slow:
            self.abort_waits(endpoint)
        return failure

    def _advance_own_detour(self, request: Request, failed: Endpoint) -> None:
        if request.detour:
            request.detour = request.detour[0], self.endpoints.after(failed)

    def _advance_detour(self, failed: Endpoint) -> None:
        following = self.endpoints.after(failed)
        self._detour = None if following is self.endpoints.current else following

    def _check_response(
        self, request: Request, endpoint: Endpoint, response: Response
    ) -> None:
        status = response.status
        if status < 300 or status == 304:
            self._measure(request)
            return self._mark_connected()
        problem = problem_of(response)
        if problem.code:
            self._measure(request)
        if (
            status == 401
            and request.headers.get("authorization") == f"Bearer {self._token}"
        ):
            self._token = None
        is_temporary = status >= 500 or status in (408, 429)
        is_unknown = "outcome" in problem.document
        if not (is_unknown or problem.document.get("retryable", is_temporary)):
            if problem.code:
                self._mark_connected()
            raise problem
        request.outcome_unknown |= is_unknown or not problem.code
        if problem.code and status in (503, 504) and endpoint is not self._detour:
            self.abort_waits(endpoint)
        if problem.code and status < 500:
            # The member is healthy, so failing over would only cost us new connections.
            failure = AttemptFailed(f"{endpoint}: {problem.detail}")
        else:
            self._advance_own_detour(request, endpoint)
            failure = self._fail_over(endpoint, problem.detail)
        failure.retry_after = parse_duration(problem.document.get("retry_after", 0))
        raise failure from problem

    def _measure(self, request: Request) -> None:
        if request.is_measured and not request.poll:
            self.pacing.on_response(clock() - request.sent_at)

    def _mark_connected(self) -> None:
        self._last_failure = ""
        self._hooks.set_state("connected")

    def _fail_over(self, endpoint: Endpoint, reason: str) -> AttemptFailed:
        failure = f"{endpoint}: {reason}"
        self.endpoints.refresh(endpoint)
        if endpoint is self.endpoints.current:
            self._move(self.endpoints.after(endpoint))
            if failure != self._last_failure:
                log.warning("%s; failing over to %s", failure, self.endpoints.current)
            self._last_failure = failure
            self._hooks.set_state("suspended")
        elif endpoint is self._detour:
            self._advance_detour(endpoint)
        return AttemptFailed(failure)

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

    async def _is_ready(self, endpoint: Endpoint) -> bool:
        request = Request("GET", "/readyz")
        probe = self._begin(request, endpoint, ATTEMPT_SECONDS)
        try:
            status, _ = await self._send(probe, request, endpoint)
            await probe.read()
            if status == 200:
                return True
        except Broken:
            pass
        finally:
            self._end(probe, endpoint)
        self.endpoints.refresh(endpoint)
        return False

    def _return_to(self, endpoint: Endpoint) -> None:
        log.warning("failing back to preferred endpoint %s", endpoint)
        self._move(endpoint)
        self._abort_streams(except_at=(endpoint,))

    def _abort_streams(self, except_at: tuple[Endpoint, ...]) -> None:
        for stream in self._streams & self._abortable.keys():
            if self._abortable[stream] not in except_at:
                del self._abortable[stream]
                stream.abort()

    async def _authorize(self, request: Request, timeout: float) -> None:
        if request.path == LOGIN_PATH:
            return

        async def renew() -> None:
            self._token = self._token or await self._new_token(timeout)

        if self._token is None and request.is_hedge and self._options.user:
            # Bypass the permit, since a login that's stuck on an unresponsive member
            # could hold on to the permit until the session is lost.
            self._token = await self._log_in(timeout, {}, request.endpoint)
        elif self._token is None:
            await self._token_permit.run(renew, clock() + timeout)
        if self._token:
            request.headers["authorization"] = f"Bearer {self._token}"

    async def _new_token(self, timeout: float) -> str:
        options = self._options
        if options.user:
            return await self._log_in(timeout, {})
        if not callable(options.token):
            return options.token or ""
        token = str(await self._runtime.call(options.token) or "")
        return clean_token(token, "the access token returned by the token function")

    async def _log_in(
        self, timeout: float, headers: dict[str, str], endpoint: Endpoint | None = None
    ) -> str:
        body = {"name": self._options.user, "password": self._options.password}
        login = Request("POST", LOGIN_PATH, body, headers, endpoint=endpoint)
        try:
            return str((await self.attempt(login, timeout)).json()["token"])
        except Problem as problem:
            if "authentication is not enabled" in problem.detail:
                return PLACEHOLDER_TOKEN
            raise


class Permits:
    """A FIFO semaphore that doesn't leak permits if a signal handler interrupts a
    caller.
    """

    def __init__(self, runtime: Runtime, count: int) -> None:
        self._runtime = runtime
        self._count = count
        self._holders: set[object] = set()
        self._queue = OrderedDict[object, Event]()

    async def run[T](self, step: Callable[[], Awaitable[T]], deadline: float) -> T:
        caller = object()
        try:
            if len(self._holders) < self._count:
                self._holders.add(caller)
            else:
                granted = self._queue[caller] = Event(self._runtime)
                if not await granted.wait(deadline):
                    raise AttemptFailed(
                        "timed out waiting for this client's earlier requests to finish"
                    )
            result = await step()
            self._release(caller)
            return result
        except BaseException:
            self._release(caller)
            raise

    def _release(self, caller: object) -> None:
        self._queue.pop(caller, None)
        self._holders.discard(caller)
        while self._queue and len(self._holders) < self._count:
            first, granted = next(iter(self._queue.items()))
            granted.set()
            del self._queue[first]
            self._holders.add(first)


def problem_of(response: Response) -> Problem:
    if response.headers.get("content-type", "").startswith("application/problem+json"):
        with suppress(ValueError, KeyError, TypeError):
            document = response.json()
            return Problem(
                document["detail"], document["code"], response.status, document
            )
    text = " ".join(response.body[:200].decode(errors="replace").split())
    return Problem(f"status {response.status}: {text}", status=response.status)


def parse_line(line: bytearray) -> StreamEvent | None:
    if not line.strip():
        return None
    event = json.loads(line.decode())
    return StreamEvent(event["event"], event.get("data"), event.get("id"))
