"""Deadlines and backoff."""

import random
from math import inf
from typing import NamedTuple

from .runtime import Runtime, clock
from .values import check_seconds

POLL_SECONDS = 5.0
"""Long polls are short, because a load balancer can hide a paused member."""

SHORTEST_CALL_SECONDS = 3.0
"""Even a call with `wait=0` gets this long, so that it survives a cluster election."""

GRACE_SECONDS = 1.0
"""The time for a last step: the response after a `wait`, the confirmation of a release,
or the return of a holder after a drain."""


class Wait(NamedTuple):
    """A call waits for other clients `until`, and for members up to its `deadline`."""

    until: float
    deadline: float

    @classmethod
    def of(cls, runtime: Runtime, seconds: float | None) -> "Wait":
        if seconds != 0:
            runtime.check_may_block()
        if seconds is None:
            return cls(inf, inf)
        check_seconds(wait=seconds)
        now = clock()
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
