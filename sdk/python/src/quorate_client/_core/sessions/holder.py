"""Finishes every hold the same way: signal the holder, wait for it, then release.

The next holder starts as soon as we release, so we need proof that the current one has
stopped. That means its code has exited or it has released its handle.

Work that the SDK canceled doesn't give us that proof, because a thread it started may
still be running. After such a cancellation, or when a time limit is reached, we first
wait for a third of the TTL, which we call the "time to stop".
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from math import inf

from ..base.cancellation import Scope
from ..base.diagnostics import log
from ..base.runtime import clock
from ..base.values import capped
from ..transport.channel import Channel
from .lease import Lease

CANCEL_AFTER_SECONDS = 0.1
"""How long a signaled task has to return on its own before we cancel it.

If the task returns voluntarily, the next holder doesn't have to wait out the "time to
stop". The delay is short because, after a loss, another client may already hold the
lock.
"""


class Holder(ABC):
    """Application work that runs under a lock, a leadership, or a message delivery."""

    limit_reason: str
    is_leader = False
    # When the session should open its stream so that this holder hears about a loss
    # immediately.
    stream_at = inf

    def __init__(self, channel: Channel, name: str) -> None:
        self.channel = channel
        self.name = name
        self.on_signal: list[Callable[[], object]] = []
        self.loss: str | None = None
        # The task to cancel on loss. This is None for threads and for handles used
        # outside a block.
        self.task: asyncio.Task[object] | None = None
        self.scope = Scope()
        self.is_running = False
        self.is_signalled = False
        self.was_cancelled = False
        # True from the moment the work is canceled until its "time to stop" has
        # elapsed.
        self.is_winding_down = False
        self._holders: set[Holder] = set()
        self._release_at = inf

    def begin(self, lease: Lease, holders: set[Holder], limit: float | None) -> None:
        """Join the session's `holders`, which keep the session from being deleted."""
        self.lease = lease
        self.hold_until = inf if limit is None else clock() + capped(limit)
        self.is_running = True
        self._holders = holders
        holders.add(self)

    def signal(self) -> None:
        """Ask the holder to stop. It keeps its claim in the meantime."""
        self.is_signalled = True
        for signal in self.on_signal:
            signal()

    def on_drain(self) -> None:
        """Tell a leader to stop when a drain begins.

        A leader's work never finishes on its own, so the drain would time out if we
        simply waited.
        """
        if self.is_leader:
            self.signal()

    def lose(self, reason: str) -> None:
        self.lose_all([self], reason)

    @staticmethod
    def lose_all(holders: Iterable[Holder], reason: str) -> None:
        """Signal the holders and cancel any tasks that keep running, but release
        nothing.
        """
        affected = [each for each in holders if each.is_running and not each.loss]
        for holder in affected:
            holder.loss = reason
            holder.signal()
            if task := holder.task:
                task.get_loop().call_later(CANCEL_AFTER_SECONDS, holder._cancel, task)
        # We only log once every holder has been signaled, since the application's log
        # handler may be slow.
        for holder in affected:
            holder._report_loss(reason)

    def wind_down(self) -> None:
        """Delay the release by the "time to stop", because the SDK interrupted the
        work.
        """
        if self.is_running and not self.is_winding_down:
            self.is_winding_down = True
            time_to_stop = self.lease.deadline.time_to_stop
            asyncio.get_running_loop().call_later(time_to_stop, self._end_wind_down)

    async def release(self) -> None:
        """Record that the holder's code has exited.

        This also releases the claim, as long as the exit proves that the holder has
        stopped.
        """
        self.is_running = False
        if self.is_winding_down:
            self.channel.changed.notify()
        else:
            await self._give_up()

    def reach_limit(self, reason: str) -> None:
        """End the hold as if its time limit had been reached, unless it's over."""
        if self.is_running and not self.loss:
            self.limit_reason = reason
            self.hold_until = clock()
            self.check_limit()

    def check_limit(self) -> None:
        if clock() >= self.hold_until:
            self.scope.interrupt()
            self.lose(self.limit_reason)
            self.hold_until = inf
            self._release_at = clock() + self.lease.deadline.time_to_stop
        elif clock() >= self._release_at and not self.is_winding_down:
            self._release_at = inf
            self.channel.runtime.spawn(self._give_up())

    def log_if_running(self) -> None:
        if self.is_running:
            log.warning(
                "the holder of %s is still running after being told to stop", self.name
            )

    def _report_loss(self, reason: str) -> None:
        log.warning("lost %s: %s", self.name, reason)

    @abstractmethod
    async def _give_up(self) -> None:
        """Release the claim on the cluster and call `_leave_session`. This may run
        twice.
        """

    def _leave_session(self) -> None:
        self._holders.discard(self)
        self.channel.changed.notify()

    def _cancel(self, task: asyncio.Task[object]) -> None:
        if self.is_running and self.scope.cancel(task):
            self.was_cancelled = True
            self.wind_down()

    def _end_wind_down(self) -> None:
        self.is_winding_down = False
        # If the task swallowed the cancellation, it will release its claim when it
        # returns.
        if not self.is_running:
            self.channel.runtime.spawn(self._give_up())
