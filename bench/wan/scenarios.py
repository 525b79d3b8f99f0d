"""Define what a trial does to a running cluster.

A scenario yields a (name, value) pair for each metric, and raises `Failure` if the
cluster loses liveness. Its durations and repetitions are multiplied by `scale`.
"""

import asyncio
import math
import random
import signal
import time
from statistics import median

from cluster import next_write, roles, term
from quorate_harness import Failure

LIGHT_LOAD_S = 120
LIGHT_PUTS_PER_S = 5
KILLS = 11
# Both servers randomize their timeout, so we need many samples for a stable median.
FREEZES = 41


async def liveness(members, scale):
    first_term = await term(members)
    failed_puts = await _light_load(members, LIGHT_LOAD_S * scale)
    elections = await term(members) - first_term
    yield "elections", elections
    yield "failed puts", failed_puts
    leader, followers = await roles(members)
    leader.signal(signal.SIGKILL)
    yield "next write (s)", await next_write(followers, "after the leader's kill")
    leader.start()
    yield "rejoin (s)", await next_write([leader], "at the restarted member")
    if elections or failed_puts:
        raise Failure(f"{elections} elections and {failed_puts} failed puts")


async def large_put(members, scale):
    leader, _ = await roles(members)
    first_term = await term(members)
    began = time.monotonic()
    await leader.put(b"large", 1_400_000)
    yield "1.4 MB put (s)", time.monotonic() - began
    yield "next write (s)", await next_write([leader], "after the large put")
    failed_puts = await _light_load(members, 10 * scale)
    yield "failed puts", failed_puts
    yield "elections", await term(members) - first_term
    if failed_puts:
        raise Failure(f"{failed_puts} small puts failed after the large one")


async def leader_killed(members, scale):
    outages = [
        await _outage(members, signal.SIGKILL) for _ in range(math.ceil(KILLS * scale))
    ]
    yield "next write after kill -9", 1000 * median(outages)


async def leader_frozen(members, scale):
    outages = [
        await _outage(members, signal.SIGSTOP)
        for _ in range(math.ceil(FREEZES * scale))
    ]
    yield "next write after SIGSTOP", 1000 * median(outages)


async def _light_load(members, duration_s):
    """Send open-loop puts to the members in turn, and return how many failed."""
    puts = []
    for number in range(math.ceil(duration_s * LIGHT_PUTS_PER_S)):
        puts.append(asyncio.create_task(members[number % len(members)].put()))
        await asyncio.sleep(1 / LIGHT_PUTS_PER_S)
    outcomes = await asyncio.gather(*puts, return_exceptions=True)
    return sum(outcome is not None for outcome in outcomes)


async def _outage(members, stop):
    """Signal the leader, and return the number of seconds until the next write."""
    # Time the signal so that it arrives at a random point between a stable leader's
    # heartbeats.
    await asyncio.sleep(random.uniform(1.0, 1.2))
    leader, followers = await roles(members)
    leader.signal(stop)
    outage_s = await next_write(followers, f"after {stop.name}", interval_s=0.002)
    leader.start()
    await next_write([leader], "at the former leader")
    return outage_s
