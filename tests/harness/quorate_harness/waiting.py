"""Waits for conditions, with timeouts that hold on an overloaded machine."""

import os
import time

# Seconds after which a test gives up. It measures nothing.
TIMEOUT = int(os.environ.get("HARNESS_TIMEOUT", "120"))
_POLL_INTERVAL = 0.02


class Failure(AssertionError):
    """A process under test did not do what was expected."""


def eventually(condition, what, within=TIMEOUT):
    """Returns the first true result of `condition`. `what` names it in a `Failure`.

    `within` is in seconds. Time in which this process gets no CPU does not count,
    because the processes under test get none either.
    """
    elapsed = 0
    while True:
        began = time.monotonic()
        if result := condition():
            return result
        if elapsed >= within:
            raise Failure(f"waited {within} s for {what}")
        interval = min(_POLL_INTERVAL + elapsed / 10, 0.25)
        elapsed += min(time.monotonic() - began, 1) + interval
        time.sleep(interval)
