"""Runs background work until it's told to stop."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable

from ...errors import Closed, LockLost
from ..base.diagnostics import OnError
from ..base.retry import GRACE_SECONDS
from ..base.runtime import Event, clock
from ..base.values import capped, check_seconds
from ..sessions.holder import Holder
from ..sessions.lease import retry
from ..transport.channel import Channel, handler_owner

Function = Callable[[], Awaitable[object]]


class Service(ABC):
    """Calls `step` in a loop, backing off after errors.

    From the time it starts until it finishes, a service belongs to the `running` set,
    which the client drains when it closes.
    """

    # If True, this service isn't stopped during close until `wind_down` has run for
    # every service.
    stops_last = False

    def __init__(
        self,
        channel: Channel,
        running: set[Service],
        subject: str,
        on_error: OnError | None = None,
    ) -> None:
        if on_error:
            channel.runtime.check_callable(on_error)
        self.channel = channel
        self.subject = subject
        self.on_error = on_error
        self.is_stopping = False
        # A holder stays in this set until both its function and its release have
        # finished.
        self.holders: set[Holder] = set()
        self.changed = Event(channel.runtime)
        self._running = running

    @abstractmethod
    async def step(self) -> None: ...

    async def finish(self) -> None:
        """Clean up after the last step. A drain waits for this hook to return."""
        return

    def on_holder_done(self) -> None:
        """Handle a holder leaving `holders`."""
        return

    async def report_failure(self, error: BaseException) -> None:
        """Handle an application exception that is about to make the client close."""
        return

    async def wind_down(self, deadline: float) -> None:
        """Prepare for shutdown when the client starts to close.

        The client waits for this hook even if there's no drain period.
        """
        return

    def resume_after_fork(self) -> None:
        """Resume in a forked child. By default, the service only continues in the
        parent.
        """
        return

    def start(self) -> None:
        if self.channel.is_draining:
            raise Closed("the client is closed")
        self._running.add(self)
        self._task = self.channel.runtime.spawn(self._run())

    async def stop(self, drain: float) -> bool:
        check_seconds(drain=drain)
        if self not in self._running:
            return True
        self.stop_intake()
        if await self.drain(clock() + capped(drain)):
            return True
        if handler_owner.get() is not self:
            Holder.lose_all(self.holders, "the drain period expired")
            await self.drain(clock() + GRACE_SECONDS)
            for holder in self.holders:
                holder.log_if_running()
        return False

    def stop_intake(self) -> None:
        if not self.is_stopping:
            self.is_stopping = True
            self._task.cancel()
            for holder in self.holders:
                holder.on_drain()

    async def drain(self, deadline: float) -> bool:
        """Wait for the service to finish, and return whether it did so by the
        deadline.
        """
        # A handler can't wait for itself to finish.
        return handler_owner.get() is not self and await self._task.done.wait(deadline)

    def start_holder(self, holder: Holder, function: Function) -> None:
        """Run a leader function or handler in its own task, then release its claim."""
        self.holders.add(holder)
        self.channel.runtime.spawn(self._supervise(holder, function))

    async def _supervise(self, holder: Holder, function: Function) -> None:
        done = self.channel.runtime.spawn(self._call(holder, function)).done
        holder.on_signal.append(done.notify)
        try:
            await done.wait_for(lambda: done.is_set or holder.is_signalled)
            await done.wait(clock() + holder.lease.deadline.time_to_stop)
            holder.log_if_running()
            await done.wait()
        finally:
            self.holders.discard(holder)
            self.changed.notify()
        self.on_holder_done()

    async def _call(self, holder: Holder, function: Function) -> None:
        handler_owner.set(self)
        if self.channel.runtime.can_cancel_calls:
            holder.task = asyncio.current_task()
            holder.scope.enter()
        try:
            if holder.lease.is_alive() and not (self.is_stopping or holder.loss):
                await function()
        except Exception as error:
            # Letting `check()` raise is a normal way to respond to the stop signal.
            if not (holder.is_signalled and isinstance(error, LockLost)):
                self.channel.hooks.report(holder.name, error, self.on_error)
        finally:
            holder.scope.exit()
            await holder.release()

    async def _run(self) -> None:
        try:
            while True:
                await retry(self.channel, self.subject, self.step, self.on_error)
        finally:
            self.is_stopping = True
            await self.finish()
            await self.changed.wait_for(lambda: not self.holders)
            self._running.discard(self)
