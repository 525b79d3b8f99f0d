"""Provide the client for asyncio applications."""

import asyncio
import os
import ssl
from collections.abc import (
    AsyncGenerator,
    Callable,
    Collection,
    Coroutine,
    Iterable,
    Mapping,
)
from typing import Any, overload

from ._core.base.diagnostics import OnError, log
from ._core.base.endpoints import relative_path
from ._core.base.runtime import Runtime
from ._core.claims.hold import lock_target, sorted_lock_targets
from ._core.recipes.config.applier import Subscription
from ._core.recipes.consumer import Work
from ._core.recipes.schedule import Schedule
from .barrier import AsyncBarrier
from .base_client import BaseClient
from .config import Settings, _Follower, _publish
from .counter import AsyncCounter
from .election import AsyncElection
from .group import AsyncGroup
from .handle import AsyncHeld, AsyncHeldLocks
from .kv import AsyncKV
from .lock import AsyncLock, AsyncReadWriteLock, AsyncSemaphore, AsyncTryLock
from .queue import AsyncHandler, AsyncQueue
from .raw import Response, StreamEvent
from .worker import AsyncWorker


class AsyncQuorate(BaseClient):
    """A client for asyncio, with the same calls and errors as `Quorate`.

    You can create the client anywhere, even at module level. It's bound to the event
    loop and process that first use it. Canceling a call never leaves a claim behind.

        async with AsyncQuorate() as q, q.lock("nightly") as held:
            await pay_invoices(held.token)
    """

    def lock(
        self,
        name: str,
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
        meta: Mapping[str, Any] | None = None,
    ) -> AsyncLock[AsyncHeld]:
        """Return a lock. Use it with `async with`, or await it to get an `AsyncHeld`.

        Acquiring it raises `LockHeld` after `wait` seconds. See `Quorate.lock` for the
        arguments.
        """
        plan = self._context.plan([lock_target(name, meta)], wait, hold_at_most)
        return AsyncLock(plan, AsyncHeld)

    def try_lock(
        self,
        name: str,
        *,
        hold_at_most: float | None = None,
        meta: Mapping[str, Any] | None = None,
    ) -> AsyncTryLock:
        """Try to acquire a lock without waiting.

        Await the result to get an `AsyncHeld`, or None if the lock is already held. See
        `Quorate.lock` for the arguments.
        """
        return AsyncTryLock(
            self.lock(name, wait=0, hold_at_most=hold_at_most, meta=meta)
        )

    def locks(
        self,
        names: Iterable[str],
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
    ) -> AsyncLock[AsyncHeldLocks]:
        """Acquire several locks in byte order of their names.

        Use the result with `async with`, or await it to get an `AsyncHeldLocks`. This
        raises `LockHeld` after `wait` seconds. See `Quorate.locks` for details.
        """
        plan = self._context.plan(sorted_lock_targets(names), wait, hold_at_most)
        return AsyncLock(plan, AsyncHeldLocks)

    def rw_lock(self, name: str) -> AsyncReadWriteLock:
        """Return the read-write lock called `name`."""
        return AsyncReadWriteLock(self._context, name)

    def semaphore(self, name: str, limit: int) -> AsyncSemaphore:
        """Return the semaphore called `name`, which has `limit` permits."""
        return AsyncSemaphore(self._context, name, limit)

    def election(self, name: str) -> AsyncElection:
        """Return the election called `name`."""
        return AsyncElection(self._context, name)

    def barrier(self, name: str, *, ttl: float | None = None) -> AsyncBarrier:
        """Return the barrier called `name`. See `Quorate.barrier` for details."""
        return AsyncBarrier(self._context, name, ttl)

    def counter(self, name: str) -> AsyncCounter:
        """Return the counter called `name`."""
        return AsyncCounter(self._context, name)

    def group(self, name: str) -> AsyncGroup:
        """Return the group called `name`."""
        return AsyncGroup(self._context, name)

    def queue(self, name: str) -> AsyncQueue:
        """Return the queue called `name`."""
        return AsyncQueue(self._context, name)

    @overload
    def every(
        self,
        name: str,
        cron: str,
        handler: AsyncHandler,
        *,
        time_zone: str = "UTC",
        max_attempts: int | None = 20,
        timeout: float | None = None,
        on_error: OnError | None = None,
    ) -> Coroutine[Any, Any, AsyncWorker]: ...

    @overload
    def every(
        self,
        name: str,
        cron: str,
        *,
        time_zone: str = "UTC",
        max_attempts: int | None = 20,
        timeout: float | None = None,
        on_error: OnError | None = None,
    ) -> Callable[[AsyncHandler], AsyncHandler]: ...

    def every(
        self,
        name: str,
        cron: str,
        handler: AsyncHandler | None = None,
        *,
        time_zone: str = "UTC",
        max_attempts: int | None = 20,
        timeout: float | None = None,
        on_error: OnError | None = None,
    ) -> Coroutine[Any, Any, AsyncWorker] | Callable[[AsyncHandler], AsyncHandler]:
        """Run a job on a cron schedule.

        Each tick runs once across all the clients that use the same name.

        If you pass a `handler`, await the result to get the worker. Otherwise, this
        returns a decorator for use at module level, and the schedule starts when you
        enter `async with q`. Using the decorator after that raises `RuntimeError`.

        See `Quorate.every` for the arguments.
        """

        def create(handler: AsyncHandler) -> Schedule:
            work = Work(handler, 1, max_attempts, timeout, on_error)
            return Schedule(self._context, name, cron, time_zone, work)

        async def start(schedule: Schedule) -> AsyncWorker:
            await schedule.store_and_start()
            return AsyncWorker(schedule)

        def decorate(handler: AsyncHandler) -> AsyncHandler:
            if self._is_entered:
                raise RuntimeError(
                    "@q.every can't be used after the client has started; "
                    "use `await q.every(name, cron, handler)` instead"
                )
            self._declared.append(create(handler))
            return handler

        return decorate if handler is None else start(create(handler))

    @overload
    async def config[T](
        self,
        name: str,
        *,
        model: type[T],
        apply: Callable[[T], object] | None = None,
        health: Callable[[], object] | None = None,
        apply_timeout: float = 60,
        secrets: bool = False,
        cache: str | os.PathLike[str] | None = None,
    ) -> Settings[T]: ...

    @overload
    async def config(
        self,
        name: str,
        *,
        apply: Callable[[Mapping[str, Any]], object] | None = None,
        health: Callable[[], object] | None = None,
        apply_timeout: float = 60,
        secrets: bool = False,
        cache: str | os.PathLike[str] | None = None,
    ) -> Settings[Mapping[str, Any]]: ...

    async def config(
        self,
        name: str,
        *,
        model: type[Any] | None = None,
        apply: Callable[[Any], object] | None = None,
        health: Callable[[], object] | None = None,
        apply_timeout: float = 60,
        secrets: bool = False,
        cache: str | os.PathLike[str] | None = None,
    ) -> Settings[Any]:
        """Load a configuration and keep it up to date until the client closes.

        `apply` and `health` may be `async def` functions. They run on the event loop,
        so they must not block.

        This raises `ConfigError` if the release doesn't match `model`. See
        `Quorate.config` for the arguments and the other errors.
        """
        subscription = Subscription(
            name, model, apply, health, apply_timeout, secrets, cache
        )
        return await _Follower(self._context, subscription).load_and_start()

    async def publish(
        self,
        name: str,
        changes: Mapping[str, Any],
        *,
        message: str | None = None,
        rollout: Mapping[str, Any] | None = None,
        secret: Collection[str] = (),
        allow_exposed: bool = False,
    ) -> int:
        """Publish `changes` on top of the live release, and return the new version.

        See `Quorate.publish` for the arguments and errors.
        """
        return await _publish(
            self._context, name, changes, message, rollout, secret, allow_exposed
        )

    @property
    def kv(self) -> AsyncKV:
        """Keys and watches."""
        return AsyncKV(self._context)

    async def request(
        self,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
        *,
        wait: float = 0,
    ) -> Response:
        """Send an arbitrary REST request, with retries and failover.

        See `Quorate.request` for the arguments.
        """
        return await self._request(method, path, body, headers, wait)

    def events(self, path: str) -> AsyncGenerator[StreamEvent]:
        """Subscribe to a stream, such as `locks/job/events`, until the client
        closes.
        """
        return self._channel.events(relative_path(path))

    async def close(self, drain: float = 15) -> None:
        """Stop taking new work, wait for running work, and release everything.

        Any `async with` blocks, handlers, and leaders that are still running after
        `drain` seconds are canceled. See `Quorate.close` for details.
        """
        if self._declared and not self._is_entered:
            log.warning(
                "schedules declared with @q.every never ran; "
                "use `async with q` to start them"
            )
        await self._context.close(drain)

    async def __aenter__(self) -> AsyncQuorate:
        self._channel.check_open()
        self._context.lookout.start()
        self._is_entered = True
        try:
            while self._declared:
                await self._declared.pop(0).store_and_start()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, kind: object, error: object, traceback: object) -> None:
        await self._context.close(cause=error)

    def _create_runtime(self, tls: ssl.SSLContext | None) -> Runtime:
        # Import this lazily so that threaded applications don't pay for loading
        # aiohttp.
        from ._core.base.asyncio_runtime import AsyncioRuntime

        self._runtime = AsyncioRuntime(tls)
        return self._runtime

    def _set_up(self) -> None:
        if asyncio._get_running_loop():
            self._context.lookout.start()
        else:
            self._runtime.on_loop = self._context.lookout.start
        self._declared: list[Schedule] = []
        self._is_entered = False
