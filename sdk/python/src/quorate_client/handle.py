"""Handles for acquired locks, permits, and leaderships.

An acquisition belongs to its handle rather than to a particular thread or task.
"""

import asyncio
import itertools
import sys
import threading
import warnings
from typing import Self

from ._core.base.diagnostics import log
from ._core.base.thread_runtime import ThreadRuntime
from ._core.base.values import display_string
from ._core.claims.claim import Claim
from ._core.claims.hold import Hold
from .errors import LockLost


class Fence:
    """A single held lock or leadership, which you can pass to `KV.put` as `fence`."""

    _hold: Hold
    _index = 0

    @property
    def token(self) -> int:
        """The fencing token, which increases with each new holder.

        Store the token alongside your data and reject any write that carries a lower
        one. This is the only protection against a holder that gets paused in the middle
        of a write.
        """
        return self._claim.token

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._claim.target.name} token={self.token}>"

    @property
    def _claim(self) -> Claim:
        return self._hold.claims[self._index]

    def _if_lock(self) -> str:
        """Return the header that makes a write conditional on this lock or
        leadership.
        """
        document = self._claim.document
        if not self._claim.target.resource.startswith(("locks/", "elections/")):
            raise ValueError(
                "only a plain lock or an election leadership can fence a write"
            )
        # If the namespace comes from a service token, we can only learn it from the
        # response.
        namespace = document["etcd_key"].split("/")[1]
        name = document.get("election") or document["lock"]
        kind = ';kind="election"' if "election" in document else ""
        return f'{display_string(name)}{kind};token={self.token};ns="{namespace}"'


class Fences:
    """The locks acquired by a single call to `locks`.

    Index by name, as in `both["a"]`, to get an individual lock as a `Fence`.
    """

    _hold: Hold

    @property
    def tokens(self) -> dict[str, int]:
        """The fencing token for each lock, keyed by lock name."""
        return {
            claim.target.name.removeprefix("locks/"): claim.token
            for claim in self._hold.claims
        }

    def __getitem__(self, name: str) -> Fence:
        fence = Fence()
        fence._hold = self._hold
        fence._index = {each: index for index, each in enumerate(self.tokens)}[name]
        return fence

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.tokens}>"


class BaseHandle:
    """The behavior shared by threaded and asyncio handles.

    A handle that is garbage collected without being released emits a warning. Its lock
    stays held, since the protected work may still be running.
    """

    def __init__(self, hold: Hold) -> None:
        self._hold = hold
        self._entries = itertools.count()

    def check(self) -> None:
        """Raise `LockLost` if the lock has been released or its holder must stop."""
        self._hold.check()

    def __del__(self) -> None:
        # `_hold` may be missing if a signal handler interrupted `__init__`.
        if hasattr(self, "_hold") and self._hold.is_running and not sys.is_finalizing():
            try:
                self._hold.check()
            except LockLost:
                return
            text = (
                f"the handle for {self._hold.name} was garbage collected without being "
                "released, so it is still held"
            )
            log.warning("%s", text)
            warnings.warn(text, ResourceWarning, stacklevel=2)

    def _enter_once(self) -> None:
        if next(self._entries):
            raise RuntimeError(
                f"the handle for {self._hold.name} was already used in a `with` block; "
                "acquire the lock again for each block"
            )


class Handle(BaseHandle):
    """A handle returned by the threaded client.

    It can be used in a single `with` block, which releases the lock on exit.
    """

    def __init__(self, runtime: ThreadRuntime, hold: Hold) -> None:
        super().__init__(hold)
        self._runtime = runtime
        self._lost = threading.Event()
        hold.on_signal.append(self._lost.set)

    @property
    def lost(self) -> threading.Event:
        """An event that is set when the holder must stop. Releasing doesn't set it."""
        self._runtime.follow_fork()
        return self._lost

    def release(self) -> None:
        """Release the lock.

        You can call this from any thread, and more than once. If the cluster doesn't
        acknowledge the release within a second, the client retries in the background.

        Call this even after losing the lock, or other clients may have to wait for the
        TTL to expire.

        Raises:
            LockLost: The lock had already been lost, so the work wasn't protected the
                whole time.
        """
        self.__exit__(None, None, None)

    def __enter__(self) -> Self:
        self._enter_once()
        try:
            self.check()
            return self
        except BaseException:
            self._runtime.locked(self._hold.release_in_background)
            raise

    def __exit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        try:
            self._runtime.run(self._hold.check_and_release(error))
        except BaseException:
            # A signal handler may have raised before the release got started.
            self._runtime.locked(self._hold.release_in_background)
            raise


class AsyncHandle(BaseHandle):
    """The asyncio version of `Handle`.

    Losing the lock cancels the handle's `async with` block, which then raises
    `LockLost`.

    If the application cancels the block, the lock is released as soon as the block
    exits. If the SDK cancels the block or the work enclosing it, the release is delayed
    by a third of the TTL. That gives any threads started by the block time to stop.
    """

    def __init__(self, hold: Hold) -> None:
        super().__init__(hold)
        self._lost = asyncio.Event()
        self._earlier_cancellations = 0
        hold.on_signal.append(self._lost.set)

    @property
    def lost(self) -> asyncio.Event:
        """An event that is set when the holder must stop. Releasing doesn't set it."""
        return self._lost

    async def release(self) -> None:
        """Release the lock, raising `LockLost` if it had already been lost.

        See `Handle.release` for details.
        """
        await self._hold.check_and_release()

    async def __aenter__(self) -> Self:
        self._enter_once()
        try:
            self.check()
        except LockLost:
            self._hold.release_in_background()
            raise
        self._hold.scope.enter()
        self._hold.task = task = asyncio.current_task()
        if task:
            self._earlier_cancellations = task.cancelling()
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        # Like `asyncio.timeout`, we only turn a cancellation into an error if we
        # requested it ourselves.
        is_own = self._hold.was_cancelled
        if is_own and self._hold.task:
            is_own = self._hold.task.uncancel() <= self._earlier_cancellations
        time_to_stop = self._hold.lease.deadline.time_to_stop
        if self._hold.scope.was_interrupted(error, time_to_stop):
            self._hold.wind_down()
        if is_own and isinstance(error, asyncio.CancelledError):
            error = None
        self._hold.scope.exit()
        await self._hold.check_and_release(error)


class Held(Handle, Fence):
    """A held lock, permit, or leadership."""


class HeldLocks(Handle, Fences):
    """Several locks that were acquired together.

    If any one of them is lost, `lost` is set and the others remain held.
    """


class AsyncHeld(AsyncHandle, Fence):
    """The asyncio version of `Held`."""


class AsyncHeldLocks(AsyncHandle, Fences):
    """The asyncio version of `HeldLocks`."""
