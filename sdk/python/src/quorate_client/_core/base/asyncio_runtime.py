"""Runs the protocol on an asyncio event loop."""

import asyncio
import inspect
import os
import socket
import ssl
from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Callable,
    Coroutine,
    Generator,
    Mapping,
)
from contextvars import Context, ContextVar
from math import inf
from typing import Any, Literal, cast
from weakref import WeakSet

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from aiohttp.client_proto import ResponseHandler
from aiohttp.connector import Connection
from yarl import URL

from .cancellation import Scope
from .endpoints import Endpoint
from .runtime import (
    IDLE_CONNECTION_SECONDS,
    Broken,
    Event,
    HandshakeClosed,
    OnConnected,
    clock,
    disown_socket,
    is_background,
)

Pool = Literal["short", "long", "new"]

sending = ContextVar["AsyncioExchange"]("sending")
"""The current task's exchange, since aiohttp passes no context to its connector."""

connections = WeakSet[ResponseHandler]()
"""Every connection that this process's clients have opened."""


def disown_connections() -> None:
    """Keep a forked child from holding its parent's connections open.

    A parent that dies only leaves the wait queues once its session stream has closed.
    """
    while connections:
        transport = connections.pop().transport
        if transport and (inherited := transport.get_extra_info("socket")):
            disown_socket(inherited.fileno())


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=disown_connections)


class AsyncioRuntime:
    """A `Runtime` built on aiohttp and bound to the event loop that first uses it."""

    can_cancel_calls = True

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self.on_connected: OnConnected = lambda _: None
        # Called once, when the client starts to use its event loop.
        self.on_loop: Callable[[], None] | None = None
        self._pools: dict[tuple[Endpoint, Pool], aiohttp.ClientSession] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pid = 0
        self._tasks: set[asyncio.Task[object]] = set()

    def waiter(self) -> AsyncioWaiter:
        return AsyncioWaiter(self._own_loop())

    def spawn(self, coroutine: Coroutine[Any, Any, object]) -> AsyncioTask:
        context = Context()
        context.run(is_background.set, True)
        scope = Scope()
        context.run(scope.enter)
        task = context.run(self._own_loop().create_task, coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return AsyncioTask(task, scope, Event(self))

    def exchange(
        self, endpoint: Endpoint, timeout: float, *, is_long: bool
    ) -> AsyncioExchange:
        self._own_loop()
        return AsyncioExchange(self, endpoint, timeout, is_long=is_long)

    def pool(self, endpoint: Endpoint, name: Pool) -> aiohttp.ClientSession:
        """Return the named connection pool for an endpoint, creating it if necessary.

        The `new` pool doesn't keep its connections, so every request gets a fresh one.
        """
        if (endpoint, name) not in self._pools:
            connector = Connector(
                self.on_connected,
                resolver=FixedResolver(endpoint),
                use_dns_cache=False,
                # A slow IPv4 address must not trigger a second connection.
                happy_eyeballs_delay=None,
                limit=0,
                ssl=self._tls or True,
                force_close=name == "new",
                keepalive_timeout=None if name == "new" else IDLE_CONNECTION_SECONDS,
            )
            self._pools[endpoint, name] = aiohttp.ClientSession(
                connector=connector,
                cookie_jar=aiohttp.DummyCookieJar(),
                middlewares=[without_retry],
            )
        return self._pools[endpoint, name]

    def disconnect(self, endpoint: Endpoint) -> None:
        for key in list(self._pools):
            if key[0] is endpoint:
                self.spawn(self._pools.pop(key).close())

    def follow_fork(self) -> None:
        """Do nothing, since an event loop's tasks can't carry over to a forked child.

        `_own_loop` rejects any attempt to use the client in the child.
        """

    def check_may_block(self) -> None:
        """Do nothing, since a waiting task doesn't block anything else."""

    def check_callable(self, function: object) -> None:
        if not callable(function):
            raise TypeError(f"{function!r} is not callable")

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        previous = is_background.set(False)
        try:
            result = function(*arguments)
            if isinstance(result, Generator | AsyncGenerator):
                raise TypeError(
                    f"{function!r} is a generator function, so its body never ran"
                )
            return await result if inspect.isawaitable(result) else result
        finally:
            is_background.reset(previous)

    async def offload[T](self, function: Callable[..., T], *arguments: object) -> T:
        return await asyncio.to_thread(function, *arguments)

    async def close(self) -> None:
        while self._pools:
            await self._pools.popitem()[1].close()

    def _own_loop(self) -> asyncio.AbstractEventLoop:
        loop = asyncio.get_running_loop()
        if not self._loop:
            self._loop, self._pid = loop, os.getpid()
            on_loop, self.on_loop = self.on_loop, None
            if on_loop:
                on_loop()
        if loop is not self._loop or self._pid != os.getpid():
            raise RuntimeError(
                "an AsyncQuorate can't be shared; "
                "create one for each event loop and process"
            )
        return loop


class AsyncioTask:
    def __init__(self, task: asyncio.Task[object], scope: Scope, done: Event) -> None:
        self.done = done
        self._task = task
        self._scope = scope
        task.add_done_callback(self._on_done)

    def cancel(self) -> None:
        # Defer the cancellation so that a newly created task gets to start first.
        # Otherwise, its `finally` blocks wouldn't run.
        self._task.get_loop().call_soon(self._scope.cancel, self._task)

    def _on_done(self, _: object) -> None:
        self._scope.exit()
        self.done.set()


class AsyncioWaiter:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._future: asyncio.Future[None] = loop.create_future()

    def wake(self) -> None:
        if not self._future.done():
            self._future.set_result(None)

    async def wait(self, timeout: float | None) -> None:
        timer = None if timeout is None else self._loop.call_later(timeout, self.wake)
        try:
            await self._future
        finally:
            if timer:
                timer.cancel()


class AsyncioExchange:
    def __init__(
        self,
        runtime: AsyncioRuntime,
        endpoint: Endpoint,
        timeout: float,
        *,
        is_long: bool,
    ) -> None:
        self.respond_by: float | None = None
        self.waits_forever = False
        self.is_reused = False
        self.may_be_sent = False
        self.was_repeated = False
        self.timeout = timeout
        self._runtime = runtime
        self._endpoint = endpoint
        self._response: aiohttp.ClientResponse | None = None
        self._step: asyncio.Future[Any] | None = None
        self._is_aborted = False
        self._is_long = is_long

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> tuple[int, dict[str, str]]:
        sending.set(self)
        connect = self.timeout if self.respond_by or self.waits_forever else None
        if self.respond_by:
            self.timeout = max(self.respond_by - clock(), 0.001)
        total = None if self._is_long else self.timeout

        def request(pool: Pool) -> Awaitable[aiohttp.ClientResponse]:
            return self._runtime.pool(self._endpoint, pool).request(
                method,
                URL(f"{self._endpoint.url}{path}", encoded=True),
                headers=headers,
                data=body,
                allow_redirects=False,
                timeout=aiohttp.ClientTimeout(total, connect, ceil_threshold=inf),
            )

        try:
            response = await self._await(request("long" if self._is_long else "short"))
        except ClosedWhileIdle:
            self.was_repeated = True
            response = await self._await(request("new"))
        self._response = response
        return response.status, {
            name.lower(): value for name, value in response.headers.items()
        }

    async def read(self) -> bytes:
        assert self._response
        return await self._await(self._response.read())

    async def read_chunk(self) -> bytes:
        assert self._response
        return await self._await(self._response.content.readany())

    def abort(self) -> None:
        self._is_aborted = True
        if self._step:
            self._step.cancel()

    def close(self) -> None:
        if self._response:
            self._response.close()

    async def _await[T](self, step: Awaitable[T]) -> T:
        try:
            return await (self._abortable(step) if self._is_long else step)
        except aiohttp.ClientConnectorCertificateError as error:
            raise Broken(cast(OSError, error.certificate_error)) from None
        except TimeoutError as error:
            raise Broken(TimeoutError("timed out")) from error
        except aiohttp.ClientError as error:
            if isinstance(error.__cause__, HandshakeClosed):
                raise Broken(error.__cause__) from error
            if isinstance(error, aiohttp.ClientConnectorSSLError):
                raise Broken(error.os_error) from error
            raise Broken(ConnectionError(str(error))) from error
        except OSError as error:
            raise Broken(error) from error

    async def _abortable[T](self, step: Awaitable[T]) -> T:
        future = asyncio.ensure_future(step)
        self._step = future
        if self._is_aborted:
            future.cancel()
        timeout = None if self.waits_forever else self.timeout
        try:
            await asyncio.wait([future], timeout=timeout)
        finally:
            is_pending = future.cancel()
        if is_pending:
            raise TimeoutError
        if future.cancelled():
            raise ConnectionAbortedError
        return future.result()


class ClosedWhileIdle(Exception):
    """A reused connection was closed before the response arrived."""


class FixedResolver(AbstractResolver):
    """Pins a hostname to a single endpoint.

    The `Host` header and TLS still use the hostname.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        return [
            ResolveResult(
                hostname=host,
                host=ip,
                port=port,
                family=socket.AF_INET6 if ":" in ip else socket.AF_INET,
                proto=0,
                flags=socket.AI_NUMERICHOST,
            )
            for ip in (self._endpoint.ip, self._endpoint.fallback_ip)
            if ip
        ]

    async def close(self) -> None:
        pass


class Connector(aiohttp.TCPConnector):
    """Times connection setup and records when a request may have been sent.

    We do this in a connector because aiohttp's tracing is slow.
    """

    def __init__(self, on_connected: OnConnected, **options: Any) -> None:
        super().__init__(**options)
        self._on_connected = on_connected

    async def connect(
        self, req: aiohttp.ClientRequest, *arguments: Any, **options: Any
    ) -> Connection:
        began = clock()
        try:
            connection = await super().connect(req, *arguments, **options)
        except aiohttp.ClientConnectorError as error:
            if req.is_ssl() and isinstance(error.os_error, HandshakeClosed.CAUSES):
                raise error from HandshakeClosed(clock() - began)
            raise
        exchange = sending.get()
        assert connection.protocol is not None
        exchange.is_reused = connection.protocol in connections
        if not exchange.is_reused:
            connections.add(connection.protocol)
            self._on_connected(clock() - began)
        elif exchange.respond_by and not is_open(connection):
            connection.close()
            return await self.connect(req, *arguments, **options)
        exchange.may_be_sent = True
        return connection


def is_open(idle: Connection) -> bool:
    """Return whether an idle connection is still open.

    We ask the kernel, since a blocked event loop won't have noticed the close yet.
    """
    try:
        if idle.transport and (own := idle.transport.get_extra_info("socket")):
            with own.dup() as duplicate:
                duplicate.recv(1, socket.MSG_PEEK)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


async def without_retry(
    request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Disable aiohttp's silent retry, which would hide a write's unknown outcome."""
    exchange = sending.get()
    try:
        return await handler(request)
    except aiohttp.ClientConnectorError:
        raise
    except (
        aiohttp.ClientOSError,
        aiohttp.ClientConnectionResetError,
        aiohttp.ServerDisconnectedError,
    ) as error:
        if exchange.is_reused and not exchange.respond_by:
            raise ClosedWhileIdle from error
        raise aiohttp.ClientError(str(error)) from error
