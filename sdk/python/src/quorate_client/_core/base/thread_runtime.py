"""Runs the protocol on threads or gevent.

Coroutines block here instead of suspending, so a call runs on the caller's own thread,
with no event loop or handoff. The thread holds the client's lock and only releases it
while blocked. As with asyncio, that means only one coroutine runs at a time.
"""

import builtins
import inspect
import os
import socket
import ssl
import threading
from asyncio import CancelledError, _get_running_loop
from collections import defaultdict, deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Mapping
from contextlib import suppress
from contextvars import Context
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from typing import Any, cast
from weakref import ref

from .endpoints import Endpoint
from .runtime import (
    IDLE_CONNECTION_SECONDS,
    LONGEST_TIMER_SECONDS,
    Broken,
    Event,
    HandshakeClosed,
    OnConnected,
    clock,
    disown_socket,
    is_background,
)

Pool = deque[tuple[float, HTTPConnection]]

JUST_USED_SECONDS = 0.001
"""We skip the `is_open` check if a connection was used within this many seconds.

The check is expensive, because every system call may hand the GIL to another thread.
"""

NEEDS_ASYNC = (
    "the synchronous client can't run coroutines or generators; "
    "use AsyncQuorate with an `async def` function"
)
IN_EVENT_LOOP = (
    "waiting here would block the running event loop, including any task that holds a "
    "lock; use AsyncQuorate or asyncio.to_thread"
)


class ThreadRuntime:
    """A `Runtime` built on threads and `http.client`."""

    can_cancel_calls = False

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self.tls = tls
        self.on_connected: OnConnected = lambda _: None
        # The lock is reentrant because a signal handler or finalizer may call into the
        # client.
        self.lock = threading.RLock()
        self.idle = defaultdict[tuple[Endpoint, bool], Pool](deque)
        self.exchanges: set[ThreadExchange] = set()
        self.on_fork: ref[Callable[[], None]] | None = None
        self._local = threading.local()
        self._pid = os.getpid()
        self._locks_of_children: dict[int, threading.RLock] = {}

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a protocol coroutine on the calling thread."""
        try:
            self.locked(coroutine.send, None)
        except StopIteration as end:
            return cast(T, end.value)
        raise AssertionError(
            "internal error: a coroutine suspended in the synchronous client"
        )

    def locked[T](self, function: Callable[..., T], *arguments: object) -> T:
        """Run a protocol function on the calling thread while holding the lock."""
        self.follow_fork()
        pid = self._pid
        with self.lock:
            halt_if_forked(pid)
            return function(*arguments)

    def follow_fork(self) -> None:
        """After a fork, leave all existing tasks and connections to the parent.

        The child never acquires the old lock, since one of the parent's threads may
        have been holding it.
        """
        pid = os.getpid()
        if pid == self._pid:
            return
        # Several threads in the child may get here at the same time.
        lock = self._locks_of_children.setdefault(pid, threading.RLock())
        with lock:
            if pid != self._pid:
                self.lock = lock
                self._close_idle()
                while self.exchanges:
                    self.exchanges.pop().disown()
                if reset := self.on_fork and self.on_fork():
                    reset()
                self._pid = pid

    def check_may_block(self) -> None:
        # Jupyter runs cells inside its event loop and expects them to block.
        if _get_running_loop() and not hasattr(builtins, "__IPYTHON__"):
            raise RuntimeError(IN_EVENT_LOOP)

    def iterate[T](self, items: AsyncGenerator[T]) -> Generator[T]:
        self.check_may_block()
        try:
            while True:
                yield self.run(anext(items))
        except StopAsyncIteration:
            return
        finally:
            self.run(items.aclose())

    def waiter(self) -> ThreadWaiter:
        return ThreadWaiter(self)

    def spawn(self, coroutine: Coroutine[Any, Any, object]) -> ThreadTask:
        task = ThreadTask(self)

        async def main() -> None:
            self._local.task = task
            is_background.set(True)
            try:
                with suppress(CancelledError):
                    await coroutine
            finally:
                task.done.set()

        threading.Thread(
            target=Context().run, args=(self.run, main()), name="quorate", daemon=True
        ).start()
        return task

    def exchange(
        self, endpoint: Endpoint, timeout: float, *, is_long: bool
    ) -> ThreadExchange:
        self._close_expired()
        idle = self.idle[endpoint, is_long]
        return ThreadExchange(self, endpoint, timeout, idle)

    def disconnect(self, endpoint: Endpoint) -> None:
        for is_long in (False, True):
            for _, connection in self.idle.pop((endpoint, is_long), ()):
                connection.close()

    def _own_task(self) -> ThreadTask:
        if not hasattr(self._local, "task"):
            self._local.task = ThreadTask(self)
        return cast(ThreadTask, self._local.task)

    def check_callable(self, function: object) -> None:
        if not callable(function):
            raise TypeError(f"{function!r} is not callable")
        if inspect.iscoroutinefunction(function):
            raise TypeError(NEEDS_ASYNC)

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        # The function may call back into the client. We give it a task of its own so
        # that canceling the current task doesn't raise `CancelledError` in application
        # code.
        task = self._own_task()
        self._local.task = ThreadTask(self)
        previous = is_background.set(False)
        try:
            result = self.unlocked(lambda: function(*arguments))
        finally:
            is_background.reset(previous)
            self._local.task = task
        if inspect.iscoroutine(result):
            result.close()
        if inspect.isawaitable(result) or isinstance(
            result, Generator | AsyncGenerator
        ):
            raise TypeError(NEEDS_ASYNC)
        return result

    async def offload[T](self, function: Callable[..., T], *arguments: object) -> T:
        return self.unlocked(lambda: function(*arguments))

    async def close(self) -> None:
        self._close_idle()

    def unlocked[T](self, function: Callable[[], T]) -> T:
        lock, pid = self.lock, self._pid
        try:
            lock.release()
            try:
                return function()
            finally:
                halt_if_forked(pid)
                lock.acquire()
        except BaseException:
            self._recover_lock()
            raise

    def block[T](self, function: Callable[[], T], interrupt: Callable[[], None]) -> T:
        """Make a blocking call, using `interrupt` to unblock it on cancellation."""
        task = self._own_task()
        pid = self._pid
        task.raise_if_cancelled()
        task.interrupt = interrupt
        try:
            return function()
        finally:
            task.interrupt = None
            halt_if_forked(pid)
            self._recover_lock()
            task.raise_if_cancelled()

    def _recover_lock(self) -> None:
        """Reacquire the lock if a signal handler raised while we weren't holding it."""
        # This method is private, but `threading.Condition` relies on it too.
        if not self.lock._is_owned():  # type: ignore[attr-defined]
            self.lock.acquire()

    def _close_expired(self) -> None:
        """Close connections that have been idle for too long.

        We scan every pool, since requests never touch the pool of an endpoint that
        we've stopped using.
        """
        oldest = clock() - IDLE_CONNECTION_SECONDS
        for idle in list(self.idle.values()):
            while idle and idle[0][0] < oldest:
                idle.popleft()[1].close()

    def _close_idle(self) -> None:
        for endpoint, _ in list(self.idle):
            self.disconnect(endpoint)


def halt_if_forked(pid: int) -> None:
    """Block forever if we're no longer running in process `pid`.

    Unlike threads, greenlets survive a fork. They must not carry on with the parent's
    work, but raising an exception would make them release locks that the parent still
    holds.
    """
    if pid != os.getpid():
        threading.Event().wait()


class Blocking[T]:
    """The base class for threaded recipes, which drive their asyncio counterparts."""

    def __init__(self, runtime: ThreadRuntime, inner: T) -> None:
        self._runtime = runtime
        self._inner = inner


class ThreadTask:
    def __init__(self, runtime: ThreadRuntime) -> None:
        self.done = Event(runtime)
        self.interrupt: Callable[[], None] | None = None
        self._is_cancelled = False

    def cancel(self) -> None:
        self._is_cancelled = True
        if self.interrupt:
            self.interrupt()

    def raise_if_cancelled(self) -> None:
        if self._is_cancelled:
            self._is_cancelled = False
            raise CancelledError


class ThreadWaiter:
    def __init__(self, runtime: ThreadRuntime) -> None:
        self._runtime = runtime
        self._lock = runtime.lock
        self._condition = threading.Condition(self._lock)

    def wake(self) -> None:
        # If the lock has changed, the process has forked and this waiter belongs to the
        # parent.
        if self._lock is self._runtime.lock:
            self._condition.notify()

    async def wait(self, timeout: float | None) -> None:
        self._runtime.block(lambda: self._condition.wait(timeout), self.wake)


class ThreadExchange:
    def __init__(
        self, runtime: ThreadRuntime, endpoint: Endpoint, timeout: float, idle: Pool
    ) -> None:
        self.respond_by: float | None = None
        self.waits_forever = False
        self.may_be_sent = False
        self.was_repeated = False
        self.timeout = min(timeout, LONGEST_TIMER_SECONDS)
        self._runtime = runtime
        self._endpoint = endpoint
        self._idle = idle
        self._connection = self._take_connection()
        # We keep our own reference, because the connection drops its socket when it
        # sees `Connection: close`.
        self._socket: socket.socket | None = self._connection.sock
        self._response: HTTPResponse | None = None
        self._is_complete = False
        self._is_aborted = False
        runtime.exchanges.add(self)

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> tuple[int, dict[str, str]]:
        connection = self._connection

        def round_trip() -> HTTPResponse:
            if self.respond_by:
                remaining = max(self.respond_by - clock(), 0.001)
                self.timeout = min(remaining, LONGEST_TIMER_SECONDS)
            timeout = None if self.waits_forever else self.timeout
            if connection.sock.gettimeout() != timeout:
                connection.sock.settimeout(timeout)
            self.may_be_sent = True
            connection.request(method, self._endpoint.url.prefix + path, body, headers)
            return connection.getresponse()

        if self._socket:
            try:
                self._response = self._block(round_trip)
            except Broken as broken:
                timed_out = isinstance(broken.error, TimeoutError)
                if timed_out or self._is_aborted or self.respond_by:
                    raise
                self.was_repeated = True
                self._socket = None
                connection.close()
        if not self._response:
            self._runtime.on_connected(self._block(self._connect))
            self._socket = connection.sock
            self._response = self._block(round_trip)
        return self._response.status, {
            name.lower(): value for name, value in self._response.headers.raw_items()
        }

    async def read(self) -> bytes:
        assert self._response
        body = self._block(self._response.read)
        self._is_complete = True
        return body

    async def read_chunk(self) -> bytes:
        assert self._response
        return self._block(self._response.read1)

    def abort(self) -> None:
        self._is_aborted = True
        if self._socket:
            # Calling `shutdown` on a TLS socket discards TLS state that another thread
            # may be using for a read, so we shut down a plain duplicate instead.
            with (
                suppress(OSError),
                socket.fromfd(
                    self._socket.fileno(), self._socket.family, socket.SOCK_STREAM
                ) as duplicate,
            ):
                duplicate.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._runtime.exchanges.discard(self)
        if self._response:
            self._response.close()
        if self._is_complete and not self._is_aborted and self._connection.sock:
            self._idle.append((clock(), self._connection))
        else:
            self._connection.close()

    def disown(self) -> None:
        if inherited := self._socket or self._connection.sock:
            disown_socket(inherited.fileno())

    def _connect(self) -> float:
        """Open the connection and return how many seconds that took."""
        connection, url = self._connection, self._endpoint.url
        began = clock()
        connection.sock = plain = self._open_socket()
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if url.scheme == "https":
            assert self._runtime.tls
            try:
                connection.sock = self._runtime.tls.wrap_socket(
                    plain, server_hostname=url.host
                )
            except HandshakeClosed.CAUSES as error:
                raise HandshakeClosed(clock() - began) from error
        return clock() - began

    def _open_socket(self) -> socket.socket:
        endpoint, port = self._endpoint, self._connection.port
        try:
            return socket.create_connection((endpoint.ip, port), self.timeout)
        except OSError as error:
            if isinstance(error, TimeoutError) or not endpoint.fallback_ip:
                raise
        return socket.create_connection((endpoint.fallback_ip, port), self.timeout)

    def _block[T](self, function: Callable[[], T]) -> T:
        if self._is_aborted:
            raise Broken(ConnectionAbortedError())
        began = clock()
        try:
            return self._runtime.block(
                lambda: self._runtime.unlocked(function), self.abort
            )
        except HTTPException as error:
            raise Broken(ConnectionError(repr(error))) from error
        except OSError as error:
            # The socket's own timeout never fires early, so an early timeout must have
            # come from a signal handler.
            is_early = clock() - began < 0.9 * self.timeout
            if is_python_timeout(error) and is_early:
                raise
            raise Broken(error) from error

    def _take_connection(self) -> HTTPConnection:
        idle = self._idle
        while idle:
            used_at, connection = idle.pop()
            if clock() - used_at < JUST_USED_SECONDS or is_open(connection.sock):
                return connection
            connection.close()
        url = self._endpoint.url
        if url.scheme == "https":
            return HTTPSConnection(url.address, context=self._runtime.tls)
        return HTTPConnection(url.address)


def is_open(idle: socket.socket) -> bool:
    """Return whether an idle connection is open. If it is, there's nothing to read."""
    try:
        idle.settimeout(0)
        idle.recv(1)
    except OSError as error:
        if is_python_timeout(error):
            raise
        return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
    return False


def is_python_timeout(error: OSError) -> bool:
    """Return whether the error is a timeout raised by a socket or a signal handler.

    Timeouts that come from the kernel have an `errno`.
    """
    return isinstance(error, TimeoutError) and not error.errno
