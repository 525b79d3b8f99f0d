"""Renews a session once, using hedged keepalives.

No attempt times out before the session's deadline. A timeout would close the
connection, and new handshakes from many clients would make a slow member even slower.
"""

import itertools
from collections.abc import Callable
from typing import Any

from ..base.endpoints import Endpoint
from ..base.retry import Backoff
from ..base.runtime import clock
from ..transport.request import Request
from .lease import Lease

PARALLEL_ATTEMPTS = 3


class Renewal:
    """A single renewal. It calls `on_confirmed` with the first successful response's
    JSON.
    """

    def __init__(self, lease: Lease, on_confirmed: Callable[[Any], None]) -> None:
        self._lease = lease
        self._on_confirmed = on_confirmed
        self._transport = lease.channel.transport
        self._hedge_delay = (lease.deadline.lost_at - clock()) / PARALLEL_ATTEMPTS
        self._is_confirmed = False
        self._numbers = itertools.count()
        # The endpoint of each unanswered attempt, keyed by attempt number.
        self._in_flight: dict[int, Endpoint] = {}

    async def run(self) -> None:
        """Send keepalives until one is acknowledged, leaving the other attempts
        running.
        """
        for count in range(PARALLEL_ATTEMPTS):
            if count:
                self._transport.endpoints.refresh(self._transport.endpoints.current)
                self._lease.channel.hooks.set_state("suspended")
            self._lease.channel.runtime.spawn(self._send_until_confirmed())
            if await self._ends_within(self._hedge_delay):
                break

    def _is_over(self) -> bool:
        return self._is_confirmed or not self._lease.is_alive()

    async def _ends_within(self, seconds: float) -> bool:
        return await self._lease.ended.wait_for(self._is_over, clock() + seconds)

    async def _send_until_confirmed(self) -> None:
        backoff = Backoff(longest=0.5)
        request = self._lease.keepalive_request("keepalive")
        request.on_error = self._lease.handle_error
        # An attempt only times out when the session is over.
        request.fails_over_at_timeout = False
        while not self._is_over():
            number = next(self._numbers)
            endpoint = self._choose_endpoint(number)
            try:
                await self._attempt(request, number, endpoint)
                break
            except Exception as error:
                if request.was_unauthorized:
                    # The next attempt will log in at the current endpoint. If that
                    # endpoint is unresponsive, switch to the one that just answered.
                    await self._move_if_overtaken(number, endpoint, 0)
                self._lease.handle_error(error)
            await self._ends_within(backoff.next())
        if not self._is_over():
            self._is_confirmed = True
            self._lease.ended.notify()  # Wakes up `_ends_within`.
            # After an election, all of the healthy members answer at about the same
            # time, so we give the current one some slack before failing over.
            await self._move_if_overtaken(number, endpoint, self._hedge_delay / 2)

    def _choose_endpoint(self, number: int) -> Endpoint:
        """Pick an endpoint with no attempt in flight, preferring the current one."""
        endpoints = self._transport.endpoints.listed()
        for offset in (0, *range(number, number + len(endpoints))):
            endpoint = endpoints[offset % len(endpoints)]
            if endpoint not in self._in_flight.values():
                return endpoint
        return endpoints[0]

    async def _attempt(self, request: Request, number: int, endpoint: Endpoint) -> None:
        request.endpoint = endpoint
        request.is_hedge = bool(self._in_flight)
        timeout = max(self._lease.deadline.lost_at - clock(), 0.001)
        self._in_flight[number] = endpoint
        try:
            response = await self._transport.attempt(request, timeout)
        finally:
            del self._in_flight[number]
        state = response.json()
        self._lease.deadline.confirm(request.sent_at)
        if not self._is_over():
            self._on_confirmed(state)

    async def _move_if_overtaken(
        self, number: int, faster: Endpoint, margin: float
    ) -> None:
        """Fail over to `faster`, which answered attempt `number`, if it's clearly
        ahead.

        We only switch if an earlier attempt went to the current endpoint and is still
        unanswered after `margin` seconds.
        """

        def is_overtaken() -> bool:
            earlier = (at for other, at in self._in_flight.items() if other < number)
            return (
                self._lease.is_alive() and self._transport.endpoints.current in earlier
            )

        if is_overtaken():
            await self._lease.ended.wait(clock() + margin)
        if is_overtaken():
            self._transport.failover.move_to(
                faster, "another endpoint answered a keepalive faster"
            )
