"""Builds and closes a client's lower layers."""

from collections.abc import Sequence

from ..base.retry import BRIEF_CALL_SECONDS
from ..base.runtime import Event, clock
from ..base.values import capped, check_seconds
from ..claims.claim import Gates, Target
from ..claims.hold import Plan
from ..sessions.lookout import Lookout
from ..sessions.pool import SessionPool
from ..transport.channel import Channel
from .service import Service


class Context:
    """The state shared by all of a client's recipes."""

    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        self.sessions = SessionPool(channel)
        self.lookout = Lookout(self.sessions)
        self.gates: Gates = {}
        self.declared_limits: dict[str, int] = {}
        self.services: set[Service] = set()
        self._closed = Event(channel.runtime)

    def plan(
        self, targets: Sequence[Target], wait: float | None, hold_at_most: float | None
    ) -> Plan:
        check_seconds(wait=wait, hold_at_most=hold_at_most)
        return Plan(self.sessions, self.gates, targets, wait, hold_at_most)

    async def close(self, drain: float = 15, cause: object = None) -> None:
        """Drain and close the client.

        If the client's `with` block exited with an exception, `cause` is that
        exception.
        """
        check_seconds(drain=drain)
        drain = capped(drain)
        if self.channel.is_draining:
            await self._closed.wait(clock() + drain + BRIEF_CALL_SECONDS)
            return
        self.channel.is_draining = True
        self.channel.transport.failover.stop_failback()
        try:
            # `KeyboardInterrupt`, cancellation, and `sys.exit` aren't application
            # failures. None of them derives from `Exception`.
            if isinstance(cause, Exception):
                for service in list(self.services):
                    await service.report_failure(cause)
            await self._drain(clock() + drain)
        finally:
            self.channel.is_closed = True
            self._wake_waiters()
            try:
                await self.sessions.close()
                functions = (service.holders for service in self.services)
                for holder in set(self.sessions.holders()).union(*functions):
                    holder.log_if_running()
            finally:
                await self.lookout.stop()
                await self.channel.transport.endpoints.cancel_lookups()
                await self.channel.runtime.close()
                self._closed.set()

    def reset_after_fork(self) -> list[Service]:
        """Drop the parent's work in a forked child, and return the parent's
        services.
        """
        services = list(self.services)
        self.services.clear()
        self.gates.clear()
        self.sessions.reset_after_fork()
        self.channel.reset()
        self.lookout = Lookout(self.sessions)
        return services

    async def _drain(self, deadline: float) -> None:
        for service in self.services:
            if not service.stops_last:
                service.stop_intake()
        for holder in self.sessions.holders():
            holder.on_drain()
        self._wake_waiters()
        results_due = clock() + BRIEF_CALL_SECONDS
        try:
            for service in list(self.services):
                await service.wind_down(results_due)
        finally:
            for service in self.services:
                service.stop_intake()
        for service in list(self.services):
            await service.drain(deadline)
        await self.sessions.wait_for_holders(deadline)

    def _wake_waiters(self) -> None:
        """Wake any waiting calls so that they check whether to raise `Closed`."""
        self.channel.transport.failover.abort_waits()
        self.channel.changed.notify()
        for gate in self.gates.values():
            for claim in gate:
                claim.changed.notify()
