"""Tells the SDK's asyncio cancellations apart from the program's own.

A program that cancels its own block is responsible for the threads it started, so the
lock can be released right away. When we interrupt the program, it may not be prepared
for that, so every lock in the interrupted work has to give its threads time to stop.
That includes locks from other clients, which is why none of this is tied to a client.
"""

import asyncio
from contextvars import ContextVar

from .runtime import clock

# asyncio passes this on to whichever task the canceled one is awaiting, so it also
# reaches tasks that were created outside the scope.
MESSAGE = "canceled by the Quorate client"

_scopes = ContextVar[tuple["Scope", ...]]("scopes", default=())


class Scope:
    """Work that the SDK may interrupt: a block, a handler, or one of our own tasks.

    Child tasks inherit the scopes around them, and may outlive those scopes.
    """

    def __init__(self) -> None:
        self._entered_at = clock()
        self._has_ended = False
        self._interrupted_at: float | None = None

    def enter(self) -> None:
        self._entered_at = clock()
        # Dropping scopes that no longer matter keeps a chain of tasks from growing.
        outer = [s for s in _scopes.get() if not s._has_ended or s._interrupted_at]
        _scopes.set((*outer, self))

    def exit(self) -> None:
        # `ContextVar.reset` would fail if another task had entered the block.
        self._has_ended = True
        _scopes.set(tuple(scope for scope in _scopes.get() if scope is not self))

    def interrupt(self) -> None:
        """Records that the work was canceled or has run past its time limit."""
        self._interrupted_at = clock()

    def cancel(self, task: asyncio.Task[object]) -> bool:
        """Cancels the task that runs this work. Returns false if it's already done."""
        was_running = task.cancel(MESSAGE)
        if was_running:
            self.interrupt()
        return was_running

    def was_interrupted(self, error: BaseException | None, time_to_stop: float) -> bool:
        """Whether the SDK interrupted the work around this block, which is now exiting.

        The block may have swallowed the cancellation or replaced it with another error,
        so any interruption while it was open counts. Earlier ones only count if the
        block was canceled, since cleanup code may acquire and release locks normally.

        Interrupted work often cancels its children without waiting for them, so its
        scope still counts after it has ended. But a child that keeps running for longer
        than `time_to_stop` is on its own.
        """
        was_canceled = isinstance(error, asyncio.CancelledError)
        if error and was_canceled and MESSAGE in error.args:
            return True
        return any(
            (at := scope._interrupted_at) is not None
            and (was_canceled or at >= self._entered_at)
            and (not scope._has_ended or clock() < at + time_to_stop)
            for scope in _scopes.get()
            if was_canceled or scope is not self
        )
