"""Makes each attempt at a request, and retries the ones that fail."""

import re
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import NoReturn

from ...errors import Problem, Unavailable
from ...raw import Response, StreamEvent
from ..base.diagnostics import Hooks, traced
from ..base.endpoints import Endpoint
from ..base.options import Options
from ..base.retry import Backoff
from ..base.runtime import Broken, Exchange, HandshakeClosed, Runtime, clock, sleep
from ..base.values import parse_duration
from .classification import Expected, Failure, classify, classify_line
from .credentials import LOGIN_PATH, Credentials
from .decision import Result, decide
from .failover import Failover
from .pacing import ATTEMPT_SECONDS, Pacing
from .parking import ParkableExchange
from .permits import Permits
from .request import AttemptFailed, Request

# How each version of OpenSSL reports a plain HTTP response to its handshake.
_NOT_TLS = re.compile("wrong version number|record layer failure|length too long")
_UNDER_V1 = re.compile(r"(?!/)|/v1($|[/?])")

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
        request.respond_by = deadline if request.kind == "unrepeatable" else None
        with traced(request.method, request.path, request.headers):
            while clock() < deadline:
                try:
                    return await self._attempt_with_permit(
                        request, timeout, deadline, check
                    )
                except AttemptFailed as failure:
                    if failure.action == "log-in":
                        continue
                    if failure.result == "timeout":
                        timeout = min(2 * timeout, max(timeout, self._options.timeout))
                    delay = max(backoff.next(), failure.retry_after)
                    is_paced = request.is_paced and failure.result != "closed"
                pace = self.pacing.retry_delay() if is_paced else 0
                await self._wait_to_retry(request, delay, pace, deadline, check)
            is_write = request.method not in ("GET", "HEAD")
            raise self.failover.unavailable(is_write and request.phase == "in-doubt")

    async def attempt(self, request: Request, timeout: float) -> Response:
        """Make a single attempt, raising `AttemptFailed` if there should be another."""
        exchange = None
        try:
            await self._credentials.authorize(request, timeout)
            endpoint = self.failover.choose_endpoint(request)
            exchange = self._begin(request, endpoint, timeout)
            status, headers = await self._send(exchange, request, endpoint)
            response = Response(status, headers, await exchange.read())
            self._check_response(request, response)
            return response
        except Exception as error:
            self._fail(request, exchange, error)
        finally:
            if exchange:
                self._end(exchange, endpoint)

    async def stream(self, request: Request) -> AsyncGenerator[StreamEvent | None]:
        """Yield the events from one connection until it's silent for `request.poll`
        seconds.

        A heartbeat is yielded as None. Errors are the same as for `attempt`.
        """
        request.headers["accept"] = "application/x-ndjson"
        request.headers["quorate-heartbeat"] = "10s"
        request.is_stream = True
        if request.phase == "open":
            request.phase = "resuming"
        exchange = None
        try:
            await self._credentials.authorize(request, request.poll)
            endpoint = self.failover.choose_endpoint(request)
            exchange = self._begin(request, endpoint, request.poll)
            status, headers = await self._send(exchange, request, endpoint)
            body = b"" if status == 200 else await exchange.read()
            self._check_response(request, Response(status, headers, body))
            # If the stream goes silent later, the problem may be limited to this
            # connection, so we'll reconnect to the current endpoint.
            request.phase, request.detour = "open", None
            # A line can be many megabytes long, so make sure we only scan each chunk
            # once.
            line = bytearray()
            while chunk := await exchange.read_chunk():
                *ends, rest = chunk.split(b"\n")
                for end in ends:
                    event = classify_line(line + end)
                    line.clear()
                    if isinstance(event, Failure):
                        raise event
                    yield event
                line += rest
        except Exception as error:
            self._fail(request, exchange, error)
        finally:
            if exchange:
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
            request.before_attempt()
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
        if request.parking:
            # The connection may outlive the attempt, so it's counted separately.
            endpoint.exchanges += 1
            on_closed = partial(self._stop_using, endpoint)
            exchange = ParkableExchange(
                self._runtime, exchange, request.parking, on_closed
            )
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
        if exchange.was_repeated:
            request.mark_in_doubt()
        return head

    def _end(self, exchange: Exchange, endpoint: Endpoint) -> None:
        self.failover.waits.pop(exchange, None)
        exchange.close()
        self._stop_using(endpoint)

    def _stop_using(self, endpoint: Endpoint) -> None:
        endpoint.exchanges -= 1
        self.endpoints.disconnect_if_dropped(endpoint)

    def _was_aborted(self, request: Request, exchange: Exchange) -> bool:
        return request.poll > 0 and exchange not in self.failover.waits

    def _check_response(self, request: Request, response: Response) -> None:
        failure = classify(expected_by(request), request.path, response)
        if request.is_measured and not request.poll and (not failure or failure.code):
            self.pacing.on_response(clock() - request.sent_at)
        if failure:
            raise failure
        request.was_unauthorized = False
        self.failover.mark_connected()

    def _fail(
        self, request: Request, exchange: Exchange | None, error: Exception
    ) -> NoReturn:
        """Carry out the decision for a failed attempt at a call or a stream."""
        result: Result = "rejected"
        if isinstance(error, Failure):
            result, error = self._record_failure(request, error), error.error
        elif isinstance(error, Problem) and error.status == 401:
            # The login was rejected, and leaves its one retry to this request.
            result = self._record_failure(request, Failure("unauthorized", error))
        elif isinstance(error, Broken) and exchange:
            result, error = self._classify_broken(request, exchange, error.error)
        request.was_unauthorized = isinstance(error, Problem) and error.status == 401
        if isinstance(error, AttemptFailed):
            raise error  # The login failed, and has already been through this.
        has_session = bool(self.failover.live_sessions)
        action, route = decide(request.kind, request.phase, result, has_session)
        reason = f"{request.sent_to}: {str(error) or type(error).__name__}"
        self.failover.take(route, request, reason)
        if action == "raise":
            raise error
        if action == "give-up":
            reason = f"the write may have taken effect: {reason}"
            raise Unavailable(reason, outcome_unknown=True) from error
        if action == "report":
            (request.on_error or partial(self._hooks.report, request.path))(error)
        failure = AttemptFailed(reason)
        failure.result, failure.action = result, action
        if isinstance(error, Problem):
            failure.retry_after = parse_duration(error.document.get("retry_after", 0))
        raise failure from error

    def _record_failure(self, request: Request, failure: Failure) -> Result:
        """Update the client's state after a response, and return the result."""
        if failure.is_unknown:
            request.mark_in_doubt()
        if failure.code and failure.result in ("rejected", "unauthorized"):
            self.failover.mark_connected()
        if failure.result != "unauthorized":
            return failure.result
        self._credentials.discard_token_of(request)
        return "rejected" if request.was_unauthorized else "unauthorized"

    def _classify_broken(
        self, request: Request, exchange: Exchange, error: OSError
    ) -> tuple[Result, Exception]:
        """Classify a connection's error, and return it with the error to show."""
        if exchange.may_be_sent:
            request.mark_in_doubt()
        if self._was_aborted(request, exchange):
            request.detour = None
            return "closed", error
        assert request.sent_to
        self.endpoints.refresh(request.sent_to)
        if isinstance(error, TimeoutError):
            return "timeout" if request.fails_over_at_timeout else "closed", error
        if isinstance(error, HandshakeClosed):
            self.pacing.on_handshake_closed(error.seconds)
            return "shed" if error.seconds >= SHEDDING_SECONDS else "broken", error
        if isinstance(error, ssl.SSLError) and _NOT_TLS.search(str(error)):
            return "untrusted", ValueError(
                f"{request.sent_to.url} doesn't use TLS; if you really want an "
                "unencrypted connection, start the address with http://"
            )
        is_untrusted = isinstance(error, ssl.SSLCertVerificationError)
        return "untrusted" if is_untrusted else "broken", error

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


def expected_by(request: Request) -> Expected:
    if request.is_stream:
        return "stream"
    if request.path == LOGIN_PATH:
        return "login"
    return "call" if _UNDER_V1.match(request.path) else "other"
