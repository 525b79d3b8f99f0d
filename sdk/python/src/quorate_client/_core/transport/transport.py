"""Makes each attempt at a request, and retries the ones that fail."""

import json
import re
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import suppress

from ...errors import Problem, Unavailable
from ...raw import Response, StreamEvent
from ..base.diagnostics import Hooks, traced
from ..base.endpoints import Endpoint
from ..base.options import Options
from ..base.retry import Backoff
from ..base.runtime import (
    Broken,
    Exchange,
    HandshakeClosed,
    Runtime,
    clock,
    sleep,
)
from ..base.values import parse_duration
from .credentials import Credentials
from .failover import Failover
from .pacing import ATTEMPT_SECONDS, Pacing
from .permits import Permits
from .request import STREAM_TYPE, AttemptFailed, Request

# How each version of OpenSSL reports a plain HTTP response to its handshake.
_NOT_TLS = re.compile("wrong version number|record layer failure|length too long")


PARALLEL_REQUESTS = 64
SHEDDING_SECONDS = 0.5
"""If a handshake runs this long before the member closes it, the member is overloaded
rather than down.
"""
LONGEST_BACKOFF_SECONDS = 1.0


class Transport:
    def __init__(self, runtime: Runtime, options: Options, hooks: Hooks) -> None:
        self._runtime = runtime
        self._options = options
        self._hooks = hooks
        self.pacing = Pacing()
        runtime.on_connected = self.pacing.on_connected
        self.failover = Failover(runtime, options, hooks, self._is_ready)
        self.endpoints = self.failover.endpoints
        self._credentials = Credentials(runtime, options, self.attempt)
        self._permits = Permits(runtime, PARALLEL_REQUESTS)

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
            raise self.failover.unavailable(
                outcome_unknown=is_write and request.outcome_unknown
            )

    async def attempt(self, request: Request, timeout: float) -> Response:
        """Make a single attempt at a request, using a single endpoint."""
        await self._credentials.authorize(request, timeout)
        endpoint = self.failover.choose_endpoint(request)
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
        request.headers["accept"] = STREAM_TYPE
        await self._credentials.authorize(request, request.poll)
        endpoint = self.failover.choose_endpoint(request)
        exchange = self._begin(request, endpoint, request.poll)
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
                        self.failover.abort_waits(endpoint)
                        raise self.failover._fail_over(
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

    def _begin(self, request: Request, endpoint: Endpoint, timeout: float) -> Exchange:
        exchange = self._runtime.exchange(endpoint, timeout, is_long=request.poll > 0)
        exchange.respond_by = request.respond_by
        request.sent_to = endpoint
        endpoint.exchanges += 1
        if request.poll:
            self.failover.waits[exchange] = request
        return exchange

    async def _send(
        self, exchange: Exchange, request: Request, endpoint: Endpoint
    ) -> tuple[int, dict[str, str]]:
        if not endpoint.ip:
            deadline = clock() + exchange.timeout
            await self.endpoints.resolve(
                endpoint, deadline, lambda: self._was_aborted(request, exchange)
            )
            if not request.is_stream:
                exchange.timeout = max(deadline - clock(), 0.001)
        path = request.path
        if not path.startswith("/"):
            path = f"{self._options.base}/{path}"
        request.sent_at = clock()
        head = await exchange.send(request.method, path, request.headers, request.data)
        request.outcome_unknown |= exchange.was_repeated
        return head

    def _end(self, exchange: Exchange, endpoint: Endpoint) -> None:
        self.failover.waits.pop(exchange, None)
        exchange.close()
        endpoint.exchanges -= 1
        self.endpoints.disconnect_if_dropped(endpoint)

    def _was_aborted(self, request: Request, exchange: Exchange) -> bool:
        return request.poll > 0 and exchange not in self.failover.waits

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
        self.failover._advance_own_detour(request, endpoint)
        if is_slow and (
            self.failover._live_sessions or not request.fails_over_at_timeout
        ):
            self.endpoints.refresh(endpoint)
            may_detour = request.detour and request.fails_over_at_timeout
            if may_detour and endpoint is self.failover._default_endpoint():
                self.failover._advance_detour(endpoint)
            return AttemptFailed(f"{endpoint}: {reason}")
        failure = self.failover._fail_over(endpoint, reason)
        if isinstance(error, ssl.SSLCertVerificationError):
            raise error
        if isinstance(error, ssl.SSLError) and _NOT_TLS.search(reason):
            raise ValueError(
                f"{endpoint.url} doesn't use TLS; if you really want an unencrypted "
                "connection, start the address with http://"
            ) from error
        if is_slow:
            self.failover.abort_waits(endpoint)
        return failure

    def _check_response(
        self, request: Request, endpoint: Endpoint, response: Response
    ) -> None:
        status = response.status
        if status < 300 or status == 304:
            self._measure(request)
            return self.failover.mark_connected()
        problem = problem_of(response)
        if problem.code:
            self._measure(request)
        if status == 401:
            self._credentials.discard_token_of(request)
        is_temporary = status >= 500 or status in (408, 429)
        is_unknown = "outcome" in problem.document
        if not (is_unknown or problem.document.get("retryable", is_temporary)):
            if problem.code:
                self.failover.mark_connected()
            raise problem
        request.outcome_unknown |= is_unknown or not problem.code
        if (
            problem.code
            and status in (503, 504)
            and endpoint is not self.failover._detour
        ):
            self.failover.abort_waits(endpoint)
        if problem.code and status < 500:
            # The member is healthy, so failing over would only cost us new connections.
            failure = AttemptFailed(f"{endpoint}: {problem.detail}")
        else:
            self.failover._advance_own_detour(request, endpoint)
            failure = self.failover._fail_over(endpoint, problem.detail)
        failure.retry_after = parse_duration(problem.document.get("retry_after", 0))
        raise failure from problem

    def _measure(self, request: Request) -> None:
        if request.is_measured and not request.poll:
            self.pacing.on_response(clock() - request.sent_at)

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
