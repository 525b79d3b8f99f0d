"""Locks, lock sets, read-write locks and semaphores."""

import asyncio
import hashlib
import sys
import threading
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping
from contextlib import suppress
from typing import Any

from ._core.claim import Claim, Target, acquire
from ._core.context import Context
from ._core.endpoints import segment
from ._core.retry import Wait
from ._core.thread_runtime import ThreadRuntime
from ._core.values import check_counts
from .errors import LockLost, Problem


class Fence:
    """What `Held` and `AsyncHeld` share. `KV.put` takes either as its `fence`."""

    def __init__(self, claim: Claim) -> None:
        self._claim = claim
        self._is_released = False

    @property
    def token(self) -> int:
        """The fencing token, which rises with each holder.

        Store it with your data, and refuse writes with a lower one. Only that stops a
        holder that was paused in the middle of a write.
        """
        return self._claim.token

    def check(self) -> None:
        """Raises `LockLost` if this is released, or another client may hold it."""
        if self._is_released:
            raise LockLost(f"{self._claim.name} was released; take it again")
        self._claim.check()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._claim.name} token={self.token}>"

    def _signal_loss(self, signal: Callable[[], object]) -> None:
        self._signal = signal
        self._claim.on_loss.append(signal)
        if self._claim.loss:
            signal()

    async def _release(self) -> None:
        if not self._is_released:
            self._is_released = True
            try:
                await self._claim.release()
            finally:
                # An outer hold can keep the claim through any number of inner ones.
                self._claim.on_loss.remove(self._signal)

    async def _exit(self, error: BaseException | None) -> None:
        """Releases, and lets the block's own error take precedence."""
        if error is None:
            return await self._release()
        with suppress(LockLost):
            await self._release()


class Held(Fence):
    """A lock, a permit or a leadership. A `with` block releases it at its end."""

    def __init__(self, runtime: ThreadRuntime, claim: Claim) -> None:
        super().__init__(claim)
        self._runtime = runtime
        self._lost = threading.Event()
        self._signal_loss(self._lost.set)

    @property
    def lost(self) -> threading.Event:
        """Is set when this is lost. A release does not set it."""
        return self._lost

    def on_release_request(self, hook: Callable[[str], object]) -> None:
        """Calls `hook(reason)` in another thread when a client asks for the lock."""
        with self._runtime.lock:
            self._claim.on_release_request(hook)

    def release(self) -> None:
        """Lets the next client have the lock. Any thread may call it, also twice.

        If no member confirms within a second, the client retries in the background.
        Call it after a loss too: others may wait for it until the TTL is over.

        Raises:
            LockLost: It was lost before, so the work was not protected to its end.
        """
        self._runtime.run(self._release())

    def __enter__(self) -> "Held":
        self.check()
        return self

    def __exit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        self._runtime.run(self._exit(error))


class AsyncHeld(Fence):
    """`Held` for asyncio. A loss cancels its block, which then raises `LockLost`."""

    def __init__(self, claim: Claim) -> None:
        super().__init__(claim)
        self._lost = asyncio.Event()
        self._block: asyncio.Task[Any] | None = None
        self._has_cancelled = False
        self._earlier_cancellations = 0
        self._signal_loss(self._on_loss)

    @property
    def lost(self) -> asyncio.Event:
        """Is set when this is lost. A release does not set it."""
        return self._lost

    def on_release_request(self, hook: Callable[[str], object]) -> None:
        """Calls or awaits `hook(reason)` when a client asks for the lock."""
        self._claim.on_release_request(hook)

    async def release(self) -> None:
        """Lets the next client have the lock.

        Raises `LockLost` if it was lost before. `Held.release` has the details.
        """
        await self._release()

    async def __aenter__(self) -> "AsyncHeld":
        self.check()
        self._block = asyncio.current_task()
        if sys.version_info >= (3, 11) and self._block:
            self._earlier_cancellations = self._block.cancelling()
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        # Like asyncio.timeout, this turns only its own cancellation into an error.
        is_own = self._has_cancelled
        if sys.version_info >= (3, 11) and is_own and self._block:
            is_own = self._block.uncancel() <= self._earlier_cancellations
        is_loss = is_own and isinstance(error, asyncio.CancelledError)
        await self._exit(None if is_loss else error)

    def _on_loss(self) -> None:
        self._lost.set()
        # Deferred, because the block's own task may have noticed the loss.
        asyncio.get_running_loop().call_soon(self._cancel_block)

    def _cancel_block(self) -> None:
        if self._block and not self._is_released:
            self._has_cancelled = self._block.cancel()


class Acquisition:
    """A lock that is not taken yet. Use it once, with `async with` or `await`."""

    def __init__(self, acquire: Callable[[], Awaitable[Claim]]) -> None:
        self._acquire = acquire
        self._is_used = False

    def __await__(self) -> Generator[Any, None, AsyncHeld]:
        return AsyncHeld((yield from self._claim().__await__()))

    async def __aenter__(self) -> AsyncHeld:
        self._held = AsyncHeld(await self._claim())
        return await self._held.__aenter__()

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        await self._held.__aexit__(kind, error, trace)

    async def _claim(self) -> Claim:
        if self._is_used:
            raise RuntimeError("ask the client for the lock again for each use")
        self._is_used = True
        return await self._acquire()

    def _block(self, runtime: ThreadRuntime) -> Held:
        return Held(runtime, runtime.run(self._claim()))


class ReadWriteLock:
    """Many readers or one writer, in order of arrival.

    Options and errors are those of `Quorate.lock`. Each concurrent reader of one
    client needs a session, and so a connection.

        with q.rw_lock("catalog").read():
            ...
    """

    def __init__(self, runtime: ThreadRuntime, inner: "AsyncReadWriteLock") -> None:
        self._runtime = runtime
        self._inner = inner

    def read(
        self, *, wait: float | None = None, hold_at_most: float | None = None
    ) -> Held:
        """Waits until all earlier writers are done, unless the caller is a reader."""
        return self._inner.read(wait=wait, hold_at_most=hold_at_most)._block(
            self._runtime
        )

    def write(
        self, *, wait: float | None = None, hold_at_most: float | None = None
    ) -> Held:
        """Waits until all earlier readers and writers are done."""
        return self._inner.write(wait=wait, hold_at_most=hold_at_most)._block(
            self._runtime
        )


class AsyncReadWriteLock:
    """`ReadWriteLock` for asyncio."""

    def __init__(self, context: Context, name: str) -> None:
        self._context = context
        self._path = f"rw-locks/{segment(name)}"

    def read(
        self, *, wait: float | None = None, hold_at_most: float | None = None
    ) -> Acquisition:
        """Takes the lock as a reader, after all earlier writers are done.

        Use it with `async with`, or await it for an `AsyncHeld`. Raises `LockHeld`
        after `wait` seconds. `Quorate.lock` has the arguments.
        """
        return self._acquisition("shared", wait, hold_at_most)

    def write(
        self, *, wait: float | None = None, hold_at_most: float | None = None
    ) -> Acquisition:
        """Takes the lock as the writer, after all earlier holders are done.

        Use it with `async with`, or await it for an `AsyncHeld`. Raises `LockHeld`
        after `wait` seconds. `Quorate.lock` has the arguments.
        """
        return self._acquisition("exclusive", wait, hold_at_most)

    def _acquisition(
        self, mode: str, wait: float | None, hold_at_most: float | None
    ) -> Acquisition:
        target = Target(self._path, [self._path], {"mode": mode}, wait, hold_at_most)
        return Acquisition(lambda: acquire(self._context, target))


class Semaphore:
    """A number of permits that all clients share.

    `acquire` stores the limit only if the semaphore does not exist. Each concurrent
    holder of one client needs a session, and so a connection.

        with q.semaphore("gpu", limit=4).acquire():
            ...
    """

    def __init__(self, runtime: ThreadRuntime, inner: "AsyncSemaphore") -> None:
        self._runtime = runtime
        self._inner = inner

    def acquire(
        self,
        permits: int = 1,
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
    ) -> Held:
        """Waits for all `permits`. Options and errors are those of `Quorate.lock`."""
        return self._inner.acquire(
            permits, wait=wait, hold_at_most=hold_at_most
        )._block(self._runtime)


class AsyncSemaphore:
    """`Semaphore` for asyncio."""

    def __init__(self, context: Context, name: str, limit: int) -> None:
        check_counts(limit=limit)
        self._context = context
        self._path = f"semaphores/{segment(name)}"
        self._limit = limit

    def acquire(
        self,
        permits: int = 1,
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
    ) -> Acquisition:
        """Waits for all `permits`, and takes them.

        Use it with `async with`, or await it for an `AsyncHeld`. Raises `LockHeld`
        after `wait` seconds. `Quorate.lock` has the other arguments.
        """
        check_counts(permits=permits)
        target = Target(
            self._path, [self._path], {"permits": permits}, wait, hold_at_most
        )
        return Acquisition(lambda: self._acquire(target))

    async def _acquire(self, target: Target) -> Claim:
        wait = Wait.of(target.wait)
        while True:
            try:
                return await acquire(self._context, target, wait)
            except Problem as problem:
                if problem.code != "semaphore-not-found":
                    raise
            await self._create(wait.deadline)

    async def _create(self, deadline: float) -> None:
        body = {"limit": self._limit}
        try:
            await self._context.call(
                "PUT", self._path, body, {"if-none-match": "*"}, deadline=deadline
            )
        except Problem as problem:
            if problem.code != "version-conflict":
                raise


def _lock(
    context: Context,
    name: str,
    wait: float | None,
    hold_at_most: float | None,
    meta: Mapping[str, Any] | None,
    *,
    reentrant: bool,
) -> Acquisition:
    path = f"locks/{segment(name)}"
    body = {"meta": dict(meta)} if meta else {}
    target = Target(path, [path], body, wait, hold_at_most, reentrant)
    return Acquisition(lambda: acquire(context, target))


def _lock_set(
    context: Context,
    names: Iterable[str],
    wait: float | None,
    hold_at_most: float | None,
) -> Acquisition:
    if isinstance(names, str):
        raise TypeError("locks takes a list of names")
    names = sorted(set(names))
    gates = [f"locks/{segment(name)}" for name in names]
    digest = hashlib.sha256("\n".join(names).encode()).hexdigest()[:32]
    target = Target(f"lock-sets/{digest}", gates, {"locks": names}, wait, hold_at_most)
    return Acquisition(lambda: acquire(context, target))


def _if_lock(fence: Fence) -> str:
    """The header that makes a write depend on a lock or a leadership."""
    document = fence._claim.document
    if fence._claim.target.has_many_holders:
        raise ValueError("a fence must be a lock, a lock set or a leadership")
    # Only the response knows the namespace if it comes from the access token.
    namespace = document["etcd_key"].split("/")[1]
    name = document.get("election") or document.get("lock") or document["locks"][0]
    kind = ';kind="election"' if "election" in document else ""
    return f'%"{segment(name)}"{kind};token={fence.token};ns="{namespace}"'
