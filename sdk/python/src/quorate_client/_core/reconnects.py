"""Spreads the streams of a failed member's clients over time.

Each needs a new connection, and their handshakes must not delay keepalives.
"""

import random
from collections.abc import Callable

from .runtime import Runtime, clock, sleep

LONGEST_DELAY_SECONDS = 3.0
POLL_SECONDS = 0.1


class Reconnects:
    def __init__(self, runtime: Runtime) -> None:
        self.is_keepalive_overdue = False
        self._runtime = runtime
        self._resume_at = 0.0

    def postpone(self) -> None:
        """Begins a random delay, unless one is running."""
        if self._resume_at <= clock():
            self._resume_at = clock() + random.uniform(0, LONGEST_DELAY_SECONDS)

    async def wait(self, is_urgent: Callable[[], bool]) -> None:
        """Returns when a stream may connect again, or when it is urgent."""
        resume_at = self._resume_at
        while (clock() < resume_at or self.is_keepalive_overdue) and not is_urgent():
            await sleep(self._runtime, POLL_SECONDS)
