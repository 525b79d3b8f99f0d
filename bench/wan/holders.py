"""Have Go SDK or etcd clients hold locks while the leader is frozen."""

import asyncio
import os
import signal
from collections import Counter
from pathlib import Path
from subprocess import PIPE

from cluster import PROGRESS_TIMEOUT_S, next_write, roles, term
from quorate_harness import Failure

# Built by run.sh.
CLIENTS = Path(__file__).parents[1] / "sdk/fleet/fleet"
HOLDERS = 100
TTL_S = 30
# Long enough that a client that stays on the frozen leader loses its lock.
FREEZE_S = TTL_S + 2
AFTER_RETURN_S = 30


async def holders(members, scale):
    events = Counter()
    clients = await _spawn(members)
    counting = asyncio.create_task(_count(clients.stdout, events))
    await _start(clients, events, scale)

    first_term = await term(members)
    leader, followers = await roles(members)
    leader.signal(signal.SIGSTOP)
    frozen = asyncio.create_task(asyncio.sleep(FREEZE_S * scale))
    yield "next write (s)", await next_write(followers, "after SIGSTOP")
    await frozen
    leader.signal(signal.SIGCONT)
    await asyncio.sleep(AFTER_RETURN_S * scale)
    yield "elections", await term(members) - first_term

    if counting.done():
        raise Failure("the client process exited")
    clients.stdin.close()
    await counting
    await clients.wait()
    yield "lost locks", events["lost"]
    if events["lost"]:
        raise Failure(f"{events['lost']} locks lost")


async def _spawn(members):
    endpoints = ",".join(member.url for member in members)
    with await asyncio.to_thread(open, "clients.log", "w") as log:
        return await asyncio.create_subprocess_exec(
            *(CLIENTS, members[0].server, str(TTL_S)),
            env=os.environ | {"QUORATE": endpoints},
            stdin=PIPE,
            stdout=PIPE,
            stderr=log,
        )


async def _start(clients, events, scale):
    # Stagger the starts over one keepalive interval, so that the freeze catches clients
    # at every point in the interval.
    for number in range(HOLDERS):
        clients.stdin.write(f"hold holder-{number}\n".encode())
        await asyncio.sleep(TTL_S / 3 / HOLDERS * scale)
    for _ in range(PROGRESS_TIMEOUT_S):
        await asyncio.sleep(1)
        if events["held"] >= HOLDERS:
            return
    raise Failure(f"only {events['held']} clients acquired their locks")


async def _count(lines, events):
    async for line in lines:
        events[line.split()[0].decode()] += 1
