"""Subscribes to a session's events to learn about grants and losses immediately.

The stream isn't needed for safety, since the next keepalive would reveal the same
grants and losses.

It also takes a crashed process out of the queue, because we ask the member to withdraw
the session's queued claims when the connection closes.
"""

from contextlib import aclosing
from typing import Any

from ..base.retry import GRACE_SECONDS, Backoff
from ..base.runtime import Event, Task, clock, sleep
from ..transport.parking import Parking
from ..transport.request import Request
from .lease import Lease
from .ledger import Ledger, key_of

LONGEST_SILENCE_SECONDS = 20.0
ON_CLOSE = "quorate-on-close"


class SessionStream:
    def __init__(self, lease: Lease, ledger: Ledger) -> None:
        self.is_up = False
        self._lease = lease
        self._ledger = ledger
        self._channel = lease.channel
        self._task: Task | None = None
        self._parking = Parking(self._should_park, self._on_cut)
        self._omits_on_close = False
        # Set by the first keepalive that's acknowledged after the stream breaks.
        self._renewed = Event(self._channel.runtime)

    def open(self) -> None:
        """Subscribe to the session's events until the session terminates."""
        if not self._task and self._lease.is_alive():
            self._task = self._channel.runtime.spawn(self._follow())

    def open_for_waiter(self) -> None:
        """Open the stream, skipping any reconnect delay."""
        self.open()
        self._renewed.notify()

    def allow_reconnect(self) -> None:
        self._renewed.set()

    def on_wait_over(self) -> None:
        """If no claim is waiting, go back to a single stream that has the header."""
        is_usual = not (self._parking.readers or self._omits_on_close)
        if is_usual or self._ledger.waiters() or not self._lease.is_alive():
            return
        self._parking.close_all()
        if self._omits_on_close and not self._channel.has_lost_place:
            self._omits_on_close = False
            self.close()
            self.open()

    async def on_place_lost(self) -> None:
        """Stop using the header for good, and close the streams that still have it.

        A proxy that keeps cutting streams could otherwise starve a waiter.
        """
        self._channel.has_lost_place = True
        self._parking.close_all()
        if not self._omits_on_close:
            self._omits_on_close = True
            self.close()
            self.open()
        await self._parking.wait_until_closed(clock() + GRACE_SECONDS)

    def close(self) -> None:
        self._parking.close_all()
        if self._task:
            self._task.cancel()
            self._task = None

    def _should_park(self) -> bool:
        is_waiting = self._lease.is_alive() and bool(self._ledger.waiters())
        return is_waiting and not self._channel.has_lost_place

    def _on_cut(self) -> None:
        for waiter in self._ledger.waiters():
            waiter.was_cut_off = True

    async def _follow(self) -> None:
        silence = min(2 * self._lease.deadline.interval, LONGEST_SILENCE_SECONDS)
        backoff = Backoff(longest=1.0)
        request = Request("GET", f"{self._lease.path}/events", poll=silence)
        request.phase, request.on_error = "resuming", self._lease.handle_error
        while self._lease.is_alive():
            self._choose_on_close(request)
            try:
                async with aclosing(self._channel.transport.stream(request)) as events:
                    async for event in events:
                        self.is_up = True
                        backoff.reset()
                        if event and self._lease.is_alive():
                            self._handle(event.event, event.data)
            except Exception as error:
                self._lease.handle_error(error)
            finally:
                self.is_up = False
            self._renewed = Event(self._channel.runtime)
            await sleep(self._channel.runtime, backoff.next())
            await self._wait_unless_urgent()

    def _choose_on_close(self, request: Request) -> None:
        """Decide whether closing the next connection should withdraw queued claims."""
        has_room = self._parking.has_room
        self._omits_on_close = self._channel.has_lost_place or not has_room
        if self._omits_on_close:
            request.headers.pop(ON_CLOSE, None)
            request.parking = None
        else:
            request.headers[ON_CLOSE] = "withdraw-queued"
            request.parking = self._parking

    async def _wait_unless_urgent(self) -> None:
        """Wait for the next keepalive and the pacing delay, unless a claim is queued.

        Every client reconnects after a failover. The TLS handshakes for their streams
        would delay the handshakes for keepalives, which locks depend on.
        """

        def is_urgent() -> bool:
            return self._ledger.has_queued_claim

        await self._renewed.wait_for(lambda: self._renewed.is_set or is_urgent())
        await self._channel.transport.pacing.wait_to_reconnect(self._renewed, is_urgent)

    def _handle(self, event: str, data: Any) -> None:
        if event == "ended":
            self._lease.mark_gone("the session expired or was deleted")
        elif event == "session":
            # Every connection starts with the full state, which covers any events we
            # missed.
            self._ledger.signal_losses(data)
            for claim in data["claims"]:
                if "token" in claim:
                    self._handle("granted", claim)
        elif event == "granted" and (entry := self._ledger.entries.get(key_of(data))):
            entry.on_granted(data["token"])
        elif event == "lost" and (entry := self._ledger.entries.get(key_of(data))):
            causes = filter(None, (data.get("reason"), data.get("detail")))
            entry.on_removed(data["create_revision"], *causes)
