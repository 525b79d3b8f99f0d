"""Fetches the first release with a hedged read.

We try each endpoint in turn while leaving the earlier attempts open, so that
unresponsive members can't use up the time budget.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from ...base.diagnostics import traced
from ...base.endpoints import Endpoint
from ...base.retry import BRIEF_CALL_SECONDS, Backoff
from ...base.runtime import Task, clock, sleep
from ...transport.channel import Channel
from ...transport.pacing import ATTEMPT_SECONDS
from ...transport.request import AttemptFailed, Request
from .release import Release

HEDGE_SECONDS = 0.5
"""The delay between hedges.

A healthy member responds sooner than this, so one request is usually enough.
"""


class HedgedRead:
    """Looks for an up-to-date release, or else the stale one with the highest
    revision.
    """

    def __init__(self, channel: Channel, path: str) -> None:
        self._channel = channel
        self._path = path
        self._headers: dict[str, str] = {}
        self._began = clock()
        self._brief_wait = min(BRIEF_CALL_SECONDS, channel.options.timeout / 2)
        self._deadline = channel.deadline()
        self._endpoints = channel.transport.endpoints
        self._best: Release | None = None
        self._source = self._endpoints.current
        self._error: Exception | None = None
        # The endpoints whose first attempt has finished.
        self._tried: set[Endpoint] = set()
        self._tasks: list[Task] = []
        self._is_stopped = False
        # We share the rotation's event, since a DNS lookup may add more endpoints.
        self._changed = self._endpoints.changed

    @contextmanager
    def running(self) -> Iterator[None]:
        """Query the endpoints in the background for the duration of the block."""
        with traced("GET", self._path, self._headers):
            try:
                self._tasks.append(self._channel.runtime.spawn(self._start_hedges()))
                yield
            finally:
                self._is_stopped = True
                for task in self._tasks:
                    task.cancel()

    async def wait_briefly(self) -> Release | None:
        """Wait briefly for a release that isn't stale, then return the best one so
        far.
        """
        await self._changed.wait_for(self._is_over, self._began + self._brief_wait)
        return self._result()

    async def wait_for_any(self) -> Release:
        """Wait for any release, raising `Unavailable` if the client's timeout
        elapses.
        """
        await self._changed.wait_for(lambda: self._best or self._error, self._deadline)
        if release := self._result():
            return release
        raise self._channel.transport.failover.unavailable()

    def _result(self) -> Release | None:
        if self._error:
            raise self._error
        transport = self._channel.transport
        if self._best and self._source != self._endpoints.current:
            transport.failover.prefer(
                self._source, "another endpoint returned the configuration"
            )
        return self._best

    def _is_over(self) -> bool:
        return bool(self._error or (self._best and not self._best.is_stale))

    async def _start_hedges(self) -> None:
        asked: list[Endpoint] = []

        def unasked() -> list[Endpoint]:
            return [each for each in self._endpoints.listed() if each not in asked]

        while await self._changed.wait_for(unasked) and not self._is_stopped:
            endpoint = unasked()[0]
            if asked:
                self._endpoints.refresh(asked[-1])
            hedge = self._hedge(endpoint, is_first=not asked)
            self._tasks.append(self._channel.runtime.spawn(hedge))
            asked.append(endpoint)
            interval = min(
                HEDGE_SECONDS, self._brief_wait / len(self._endpoints.listed())
            )
            # Move on to the next endpoint early if every attempt so far has failed or
            # returned a stale release.
            await self._changed.wait_for(
                lambda: len(self._tried) >= len(asked) and not self._is_over(),
                self._began + len(asked) * interval,
            )

    async def _hedge(self, endpoint: Endpoint, *, is_first: bool) -> None:
        try:
            await self._ask_until_over(endpoint, is_first=is_first)
        except Exception as error:
            if not self._is_over():
                self._error = error
                self._changed.notify()

    async def _ask_until_over(self, endpoint: Endpoint, *, is_first: bool) -> None:
        request = Request("GET", self._path, headers=self._headers, endpoint=endpoint)
        # The regular login is shared, so it would block every hedge if it hung on an
        # unresponsive member. Instead, each hedge logs in separately, using its own
        # endpoint.
        request.logs_in_locally = not is_first
        backoff = Backoff(longest=1.0)
        timeout = ATTEMPT_SECONDS
        while not self._is_over() and (remaining := self._deadline - clock()) > 0:
            self._channel.check_open()
            delay = backoff.next()
            try:
                await self._ask(endpoint, request, min(timeout, remaining))
            except AttemptFailed as failure:
                if failure.action == "log-in":
                    # A token from a local login only works on the member that issued
                    # it, but a load balancer may send it to a different member.
                    request.logs_in_locally = False
                    continue
                if failure.result == "timeout":
                    timeout *= 2
                delay = max(delay, failure.retry_after)
            request.logs_in_locally = True
            self._tried.add(endpoint)
            self._changed.notify()
            await sleep(self._channel.runtime, delay)

    async def _ask(self, endpoint: Endpoint, request: Request, timeout: float) -> None:
        response = await self._channel.transport.attempt(request, timeout)
        is_stale = "quorate-stale" in response.headers
        release = Release.of(response.json(), is_stale=is_stale)
        if not self._is_over() and (not self._best or release.replaces(self._best)):
            self._best, self._source = release, endpoint
