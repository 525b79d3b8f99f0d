"""Subscribes to a session's events to learn about grants and losses immediately.

The stream isn't needed for safety, since the next keepalive would reveal the same
grants and losses.
"""

from contextlib import aclosing
from typing import Any

from ..base.retry import Backoff
from ..base.runtime import Event, Task, sleep
from ..transport.request import Request
from .lease import Lease
from .ledger import Ledger, key_of

LONGEST_SILENCE_SECONDS = 20.0


class SessionStream:
    def __init__(self, lease: Lease, ledger: Ledger) -> None:
        self.is_up = False
        self._lease = lease
        self._ledger = ledger
        self._channel = lease.channel
        self._task: Task | None = None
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

    def close(self) -> None:
        if self._task:
            self._task.cancel()

    async def _follow(self) -> None:
        silence = min(2 * self._lease.deadline.interval, LONGEST_SILENCE_SECONDS)
        backoff = Backoff(longest=1.0)
        request = Request("GET", f"{self._lease.path}/events", poll=silence)
        request.phase, request.on_error = "resuming", self._lease.handle_error
        while self._lease.is_alive():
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

    async def _wait_unless_urgent(self) -> None:
        """Wait for the next keepalive and the pacing delay, unless a claim is queued.

        Every client reconnects after a failover. The TLS handshakes for their streams
        would delay the handshakes for keepalives, which locks depend on.
        """

        def is_urgent() -> bool:
            return any(entry.is_queued for entry in self._ledger.entries.values())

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
