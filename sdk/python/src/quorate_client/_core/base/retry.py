"""Deadlines and backoff for calls to the cluster."""

import random
from math import inf
from typing import NamedTuple

from .runtime import Runtime, clock
from .values import capped, check_seconds

POLL_SECONDS = 5.0
"""How long a poll lasts. It's short because a load balancer can hide a paused
member.
"""

SHORTEST_CALL_SECONDS = 7.0
"""The minimum time for a call with `wait`, even with `wait=0`. This leaves room for a
second attempt after a frozen member.
"""

BRIEF_CALL_SECONDS = 3.0
"""How long to wait for a request that we can go on without, such as a final report.

This is enough to survive a Raft election.
"""

GRACE_SECONDS = 1.0
"""The extra time allowed for a final step.

That step can be receiving a response after `wait` has elapsed, getting a release
acknowledged, or waiting for a holder to return after the drain period.
"""


class Wait(NamedTuple):
    """The time limits for a call that waits.

    `until` limits how long we wait for other clients, and `deadline` limits how long we
    wait for a member to respond.
    """

    until: float
    deadline: float

    @classmethod
    def of(cls, runtime: Runtime, seconds: float | None) -> Wait:
        if seconds != 0:
            runtime.check_may_block()
        if seconds is None:
            return cls(inf, inf)
        check_seconds(wait=seconds)
        now, seconds = clock(), capped(seconds)
        return cls(
            now + seconds, now + max(seconds + GRACE_SECONDS, SHORTEST_CALL_SECONDS)
        )


class Backoff:
    """Exponential backoff with jitter."""

    def __init__(self, longest: float = 5.0) -> None:
        self._longest = longest
        self.reset()

    def reset(self) -> None:
        self._limit = self._longest / 20

    def next(self) -> float:
        delay = random.uniform(self._limit / 2, self._limit)
        self._limit = min(2 * self._limit, self._longest)
        return delay
