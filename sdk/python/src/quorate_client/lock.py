"""Locks, read-write locks, and semaphores."""

import os
import threading
from collections.abc import Generator
from typing import Any

from ._core.base.endpoints import segment
from ._core.base.thread_runtime import Blocking, ThreadRuntime
from ._core.base.values import check_counts
from ._core.claims.claim import Target
from ._core.claims.hold import Hold, Plan
from ._core.claims.limit import Limit
from ._core.recipes.context import Context
from .errors import LockHeld
from .handle import AsyncHandle, AsyncHeld, Handle, Held

# A lock object supports one `with` block at a time. `__exit__` can't tell which block
# is exiting, and a wrong guess would release another block's lock.
_IN_USE = (
    "the lock object for {} is already in use by another `with` block; "
    "create a new one for each block"
)
_NOT_TAKEN = (
    "the lock hasn't been acquired yet; "
    "use a `with` block or try_lock() (`async with` or `await` in asyncio)"
)


class _NotTaken:
    """Rejects truth tests, since `if q.lock(…):` would run without holding the lock."""

    def __bool__(self) -> bool:
        raise TypeError(_NOT_TAKEN)


class Lock[B: Handle](_NotTaken):
    """A lock that hasn't been acquired yet. Use `with` or `acquire` to acquire it.

    Each use is a separate acquisition, so threads that share a lock object still
    exclude each other.

    The object supports only one `with` block at a time. With read locks, or after a
    lock is lost, the lock may be granted while an earlier block is still running. In
    that case, the new `with` statement releases it again and raises `RuntimeError`.
    """

    def __init__(self, runtime: ThreadRuntime, plan: Plan, kind: type[B]) -> None:
        self._runtime = runtime
        self._plan = plan
        self._kind = kind
        self._block: B | None = None
        # The process and thread that entered `_block`.
        self._pid = self._thread = 0
        # The blocks that were active when the process forked, along with their threads.
        # The child can still exit these blocks.
        self._inherited: list[tuple[int, B]] = []

    def acquire(self) -> B:
        """Acquire the lock and return its handle. See `Quorate.lock` for the errors."""
        held = self._kind(self._runtime, Hold(self._plan))
        try:
            self._runtime.run(held._hold.acquire())
            return held
        except BaseException:
            self._runtime.locked(held._hold.release_in_background)
            raise

    def __enter__(self) -> B:
        # We don't call `acquire` here because a signal handler could raise just after
        # it returns, leaking the lock. No signal handler can run between this `try` and
        # the start of the block.
        held = self._kind(self._runtime, Hold(self._plan))
        try:
            self._runtime.run(self._enter(held, threading.get_ident()))
            return held
        except BaseException:
            if self._block is held:
                self._block = None
            self._runtime.locked(held._hold.release_in_background)
            raise

    def __exit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        held: B | None
        if self._inherited and self._leaves_inherited_block():
            _, held = self._inherited.pop()
        else:
            held, self._block = self._block, None
        assert held
        try:
            self._runtime.run(held._hold.check_and_release(error))
        except BaseException:
            self._runtime.locked(held._hold.release_in_background)
            raise

    async def _enter(self, held: B, thread: int) -> None:
        await held._hold.acquire()
        if self._block:
            if self._pid == os.getpid():
                raise RuntimeError(_IN_USE.format(self._plan.name))
            self._inherited.append((self._thread, self._block))
        held._enter_once()
        self._block, self._pid, self._thread = held, os.getpid(), thread

    def _leaves_inherited_block(self) -> bool:
        """Return whether the block being exited was entered before a fork.

        In the child, the thread that forked is still inside that block, while another
        thread may have acquired the lock again through the same object.
        """
        thread, _ = self._inherited[-1]
        return not self._block or threading.get_ident() == thread != self._thread


class AsyncLock[A: AsyncHandle](_NotTaken):
    """The asyncio version of `Lock`. Use `async with`, or await it to get a handle."""

    def __init__(self, plan: Plan, kind: type[A]) -> None:
        self._plan = plan
        self._kind = kind
        self._block: A | None = None

    def __await__(self) -> Generator[Any, None, A]:
        return self._acquire().__await__()

    async def __aenter__(self) -> A:
        held = await self._acquire()
        if self._block:
            held._hold.release_in_background()
            raise RuntimeError(_IN_USE.format(self._plan.name))
        self._block = await held.__aenter__()
        return held

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        held, self._block = self._block, None
        assert held
        await held.__aexit__(kind, error, trace)

    async def _acquire(self) -> A:
        held = self._kind(Hold(self._plan))
        await held._hold.acquire()
        return held


class AsyncTryLock(_NotTaken):
    """An awaitable that returns an `AsyncHeld`, or None if the lock is already held.

    This isn't a coroutine, because a coroutine that you forgot to await would count as
    true in an `if` statement.
    """

    def __init__(self, lock: AsyncLock[AsyncHeld]) -> None:
        self._lock = lock

    def __await__(self) -> Generator[Any, None, AsyncHeld | None]:
        try:
            return (yield from self._lock.__await__())
        except LockHeld:
            return None


class ReadWriteLock(_NotTaken, Blocking["AsyncReadWriteLock"]):
    """A first-come, first-served lock that admits many readers or a single writer.

    The options and errors are the same as for `Quorate.lock`. Don't nest read locks,
    because the inner one could queue up behind a writer that is waiting for the outer
    one.

        with q.rw_lock("catalog").read():
            ...
    """

    def read(
        self, *, wait: float | None = None, hold_at_most: float | None = None
    ) -> Lock[Held]:
        """Return the read lock, which waits for all earlier writers."""
        plan = self._inner._plan("shared", wait, hold_at_most)
        return Lock(self._runtime, plan, Held)

    def write(
        self, *, wait: float | None = None, hold_at_most: float | None = None
    ) -> Lock[Held]:
        """Return the write lock, which waits for all earlier readers and writers."""
        plan = self._inner._plan("exclusive", wait, hold_at_most)
        return Lock(self._runtime, plan, Held)


class AsyncReadWriteLock(_NotTaken):
    """The asyncio version of `ReadWriteLock`."""

    def __init__(self, context: Context, name: str) -> None:
        self._context = context
        self._path = f"rw-locks/{segment(name)}"

    def read(
        self, *, wait: float | None = None, hold_at_most: float | None = None
    ) -> AsyncLock[AsyncHeld]:
        """Return the read lock, which waits for all earlier writers.

        Use the result with `async with`, or await it to get an `AsyncHeld`. Either way,
        you get `LockHeld` if the lock isn't acquired within `wait` seconds. See
        `Quorate.lock` for the arguments.
        """
        return AsyncLock(self._plan("shared", wait, hold_at_most), AsyncHeld)

    def write(
        self, *, wait: float | None = None, hold_at_most: float | None = None
    ) -> AsyncLock[AsyncHeld]:
        """Return the write lock, which waits for all earlier readers and writers.

        Use the result with `async with`, or await it to get an `AsyncHeld`. Either way,
        you get `LockHeld` if the lock isn't acquired within `wait` seconds. See
        `Quorate.lock` for the arguments.
        """
        return AsyncLock(self._plan("exclusive", wait, hold_at_most), AsyncHeld)

    def _plan(self, mode: str, wait: float | None, hold_at_most: float | None) -> Plan:
        target = Target(self._path, {"mode": mode})
        return self._context.plan([target], wait, hold_at_most)


class Semaphore(_NotTaken, Blocking["AsyncSemaphore"]):
    """A pool of permits shared between clients.

    The client declares the limit on its first `acquire`. That limit then applies to
    every client, unless an operator has overridden it.

        with q.semaphore("gpu", limit=4).acquire():
            ...
    """

    def acquire(
        self,
        permits: int = 1,
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
    ) -> Held:
        """Acquire permits, waiting until all of them are available.

        The options and errors are the same as for `Quorate.lock`.
        """
        plan = self._inner._plan(permits, wait, hold_at_most)
        return Lock(self._runtime, plan, Held).acquire()


class AsyncSemaphore(_NotTaken):
    """The asyncio version of `Semaphore`."""

    def __init__(self, context: Context, name: str, limit: int) -> None:
        check_counts(limit=limit)
        self._context = context
        self._path = f"semaphores/{segment(name)}"
        self._limit = Limit(self._path, limit, context.declared_limits)

    def acquire(
        self,
        permits: int = 1,
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
    ) -> AsyncLock[AsyncHeld]:
        """Acquire permits, waiting until all of them are available.

        Use the result with `async with`, or await it to get an `AsyncHeld`. Either way,
        you get `LockHeld` if the permits aren't acquired within `wait` seconds. See
        `Quorate.lock` for the other arguments.
        """
        return AsyncLock(self._plan(permits, wait, hold_at_most), AsyncHeld)

    def _plan(
        self, permits: int, wait: float | None, hold_at_most: float | None
    ) -> Plan:
        check_counts(permits=permits)
        target = Target(self._path, {"permits": permits}, self._limit)
        return self._context.plan([target], wait, hold_at_most)
