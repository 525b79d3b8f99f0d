"""Time operations in alternating rounds."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from statistics import median
from typing import NamedTuple


class Cost(NamedTuple):
    """What one operation took, in seconds."""

    elapsed: float
    # The CPU time of the process that the trial watches.
    cpu: float


@dataclass
class Trial:
    # Runs for about this many seconds, and returns the number of operations.
    run: Callable[[float], int]
    pid: int
    # Runs before each sample, off the clock.
    prepare: Callable[[], object] = lambda: None
    warm_up: float = 0.1

    def sample(self, seconds: float) -> Cost:
        self.prepare()
        began, used = time.monotonic(), cpu_seconds(self.pid)
        count = self.run(seconds)
        elapsed, cpu = time.monotonic() - began, cpu_seconds(self.pid) - used
        return Cost(elapsed / count, cpu / count)


def alternate[K](
    trials: Mapping[K, Trial], rounds: int, seconds: float
) -> dict[K, Cost]:
    """Warm each trial up, let them take turns, and return their median costs."""
    for trial in trials.values():
        trial.sample(min(trial.warm_up, 2 * seconds))
    samples: dict[K, list[Cost]] = {key: [] for key in trials}
    for _ in range(rounds):
        for key, trial in trials.items():
            samples[key].append(trial.sample(seconds))
    return {
        key: Cost(median(c.elapsed for c in costs), median(c.cpu for c in costs))
        for key, costs in samples.items()
    }


def repeating(operation: Callable[[], object]) -> Callable[[float], int]:
    """Turn an operation into a trial's `run` function."""

    def run(seconds: float) -> int:
        end, count = time.monotonic() + seconds, 0
        while not count or time.monotonic() < end:
            operation()
            count += 1
        return count

    return run


def cpu_seconds(pid: int) -> float:
    # This is the ID that clock_getcpuclockid(3) returns. The figures in /proc only have
    # a resolution of 10 ms.
    return time.clock_gettime((~pid << 3) | 2)
