"""Opens a single session, runs its keepalive timer, and terminates it."""

import asyncio
from collections.abc import Callable, Mapping
from math import inf
from typing import Any

from ..base.diagnostics import log
from ..base.retry import GRACE_SECONDS
from ..base.runtime import Event, Task, clock
from ..base.values import parse_duration
from ..transport.channel import Channel
from ..transport.request import Request
from .deadline import Deadline
from .holder import Holder
from .lease import Lease, SessionEnded
from .ledger import Ledger
from .renewal import Renewal
from .stream import SessionStream

IDLE_SECONDS = 60.0

TICK_SECONDS = 0.2
"""How often we check the clock, since timers pause while the machine is asleep."""


class Session:
    def __init__(self, channel: Channel, *, dedicated: bool) -> None:
        self.is_dedicated = dedicated
        # Set once the event loop starts shutting down. Any new work gets a new session.
        self.is_retiring = False
        self.lease = Lease(channel, on_gone=self.lose)
        self.ledger = Ledger(self.lease)
        self.stream = SessionStream(self.lease, self.ledger)
        # The application work that this session's claims and deliveries still protect.
        self.holders: set[Holder] = set()
        # Set when the session is ready, or if it terminates before then.
        self.opening_done = Event(channel.runtime)
        # Identifies the cluster and namespace, once the session has opened.
        self.scope = ""
        # Set once dead processes' sessions have been closed, if there could be any.
        self.first_scan_done = Event(channel.runtime)
        self.first_scan_done.is_set = not channel.options.session_dir
        # Set when a lock may be held by a dead process.
        self.needs_scan = Event(channel.runtime)
        self._channel = channel
        self._used_at = clock()
        self._opening_error: Exception | None = None
        self._waiter_deadlines: list[float] = []

    async def open(self, request: Request) -> bool:
        """Retry `request` as long as the session is needed, and return True if it
        opens.
        """

        def check_needed() -> None:
            if not self.ledger.entries:
                self.end("the session is no longer in use")
            self.lease.check()

        request.needed_by = lambda: min(self._waiter_deadlines, default=inf)
        try:
            response = await self._channel.transport.send(request, inf, check_needed)
            if response.status != 201:
                # An earlier attempt opened the session at some unknown time, so we have
                # to base the deadline on a keepalive instead.
                request = self.lease.keepalive_request()
                await self.lease.send(request, inf)
            lifetime = response.json()
            self.scope = lifetime.get("scope") or ""
            self.lease.deadline = Deadline(
                request.sent_at,
                lifetime["keepalive_interval_ms"] / 1000,
                lifetime["client_deadline_ms"] / 1000,
                parse_duration(lifetime["ttl"]),
            )
        except SessionEnded:
            return False
        except Exception as error:
            self.fail_opening(error)
            return False
        return True

    def fail_opening(self, error: Exception) -> None:
        """Terminate the session, and raise `error` in the calls that wait for it."""
        self._opening_error = error
        self.end(str(error))

    async def wait_for_opening(self, deadline: float) -> None:
        """Wait for the session to open.

        Raises the session's error if it fails to open, or `Unavailable` if `deadline`
        passes first.
        """
        if not self.opening_done.is_set:
            self._waiter_deadlines.append(deadline)
            try:
                if not await self.opening_done.wait(deadline):
                    raise self._channel.transport.failover.unavailable()
            finally:
                self._waiter_deadlines.remove(deadline)
        if self._opening_error:
            raise self._opening_error
        # A slow scan must leave the call enough time to do its own work.
        await self.first_scan_done.wait((clock() + deadline) / 2)

    async def keep_alive(self) -> None:
        """Renew the session until it terminates or misses its deadline."""
        try:
            await self._renew_while(lambda: True)
        except asyncio.CancelledError:
            await self._outlast_canceled_holders()
            raise

    async def _outlast_canceled_holders(self) -> None:
        """Keep the session alive while the event loop shuts down.

        `asyncio.run` cancels the SDK's tasks along with the application's. If the
        session terminated at that point, the blocks that are still unwinding couldn't
        release their locks.
        """
        self.is_retiring = True
        until = clock() + GRACE_SECONDS

        def is_needed() -> bool:
            nonlocal until
            # The loop is going to wait for these tasks anyway. Pending releases, and
            # handles used outside a block, only get a grace period so that they can't
            # keep the process from exiting.
            if any(h.is_running and h.task and not h.task.done() for h in self.holders):
                until = clock() + GRACE_SECONDS
            may_release = any(not holder.is_winding_down for holder in self.holders)
            return clock() < until and (may_release or self.ledger.is_releasing)

        await self._renew_while(is_needed)

    async def _renew_while(self, is_needed: Callable[[], bool]) -> None:
        """Watch the clock, sending keepalives from a separate task in case they
        hang.
        """
        deadline = self.lease.deadline
        renewing: Task | None = None
        while self.lease.is_alive() and is_needed():
            if not self.ledger.entries and clock() > self._used_at + IDLE_SECONDS:
                return self.end("the session is no longer in use")
            is_due = deadline.is_keepalive_due()
            if is_due and (not renewing or renewing.done.is_set):
                renewal = Renewal(self.lease, on_confirmed=self._on_keepalive)
                renewing = self._channel.runtime.spawn(renewal.run())
            for holder in list(self.holders):
                holder.check_limit()
                if clock() >= holder.stream_at:
                    self.stream.open()
            wake_at = deadline.lost_at if is_due else deadline.keepalive_at
            await self.lease.ended.wait(min(clock() + TICK_SECONDS, wake_at))

    def remove_use(self, key: str) -> None:
        self.ledger.entries.pop(key, None)
        self._used_at = clock()
        if self.is_dedicated:
            self.end("the session is no longer in use")

    def is_used(self) -> bool:
        """Return whether the session is in use now, or was when its deadline passed."""
        return bool(self.ledger.entries) or self._used_at >= self.lease.deadline.lost_at

    def lose(self, reason: str) -> None:
        """Terminate the session, and report the loss unless the session was unused."""
        should_report = not self.lease.ended.is_set and self.is_used()
        self.end(reason)
        if should_report:
            log.warning("lost session %s: %s", self.lease.id, reason)
            self._channel.hooks.set_state("lost")

    def end(self, reason: str) -> None:
        """Stop sending keepalives and signal the loss to every holder."""
        if not self.lease.ended.is_set:
            self.lease.ended.set()
            self.opening_done.set()
            self.first_scan_done.set()
            self._channel.transport.failover.on_session_end(self)
            self.stream.close()
            for listener in list(self.ledger.entries.values()):
                listener.on_session_end()
            Holder.lose_all(self.holders, reason)

    def _on_keepalive(self, state: Mapping[str, Any]) -> None:
        self._channel.transport.failover.end_detour()
        self.ledger.reconcile(state)
        self.stream.allow_reconnect()
        for listener in list(self.ledger.entries.values()):
            listener.on_keepalive()
