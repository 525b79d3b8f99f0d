"""Measure the p50 latency of each operation on the leader and on a follower.

The clients pause between operations, so latency is dominated by round trips rather than
CPU time.
"""

import asyncio
import random
import time
from statistics import median

from cluster import PROGRESS_TIMEOUT_S, roles, rpc, term, v3lock
from quorate_harness import Failure

CLIENTS = 64
WINDOW_S = 2.5
MEAN_PAUSE_S = 0.2
# How long we give the other client to join the lock's wait queue.
HOLD_S = 0.3


async def latency(members, scale):
    leader, followers = await roles(members)
    first_term = await term(members)
    grant = rpc.LeaseGrantRequest(TTL=3600)
    leases = await _all(leader.leases.LeaseGrant(grant) for _ in range(CLIENTS))
    for place, member in (("the leader", leader), ("a follower", followers[0])):
        clients = [Client(member, lease.ID) for lease in leases]
        pairs = list(zip(clients[::2], clients[1::2]))
        # This warms up the connections and writes the keys for the gets.
        await _all(client.put() for client in clients)
        for name, operation, actors in (
            ("put", Client.put, clients),
            ("lock", Client.lock_cycle, clients),
            ("get", Client.get, clients),
            ("handoff", _hand_off, pairs),
            ("keepalive", Client.keepalive, clients),
        ):
            p50_s = await _p50(operation, actors, WINDOW_S * scale)
            if await term(members) != first_term:
                raise Failure("the leader changed during the trial")
            yield f"{name} at {place}", 1000 * p50_s


class Client:
    """A client with its own key, lease, and lock. Measured operations return their
    duration in seconds.
    """

    def __init__(self, member, lease):
        self.member = member
        self.lease = lease
        self.name = b"%d" % lease

    async def put(self):
        began = time.monotonic()
        await self.member.put(self.name)
        return time.monotonic() - began

    async def get(self):
        began = time.monotonic()
        await self.member.kv.Range(rpc.RangeRequest(key=self.name))
        return time.monotonic() - began

    async def keepalive(self):
        began = time.monotonic()
        requests = [rpc.LeaseKeepAliveRequest(ID=self.lease)]
        stream = self.member.leases.LeaseKeepAlive(requests)
        await stream.read()
        stream.cancel()
        return time.monotonic() - began

    async def lock_cycle(self):
        began = time.monotonic()
        key, acquired_at = await self.lock(self.name)
        await _pause()
        await self.unlock(key)
        return acquired_at - began

    async def lock(self, name):
        request = v3lock.LockRequest(name=name, lease=self.lease)
        return (await self.member.locks.Lock(request)).key, time.monotonic()

    async def unlock(self, key):
        await self.member.locks.Unlock(v3lock.UnlockRequest(key=key))


async def _hand_off(pair):
    """Return the time in seconds from the unlock call until the waiter holds the
    lock.
    """
    holder, waiter = pair
    key, _ = await holder.lock(holder.name)
    waiting = asyncio.create_task(waiter.lock(holder.name))
    await asyncio.sleep(HOLD_S)
    began = time.monotonic()
    await holder.unlock(key)
    key, acquired_at = await waiting
    await waiter.unlock(key)
    return acquired_at - began


async def _p50(operation, actors, window_s):
    end = time.monotonic() + window_s
    samples = []

    async def repeat(actor):
        await _pause()
        while time.monotonic() < end:
            samples.append(await operation(actor))
            await _pause()

    await _all(map(repeat, actors), window_s + PROGRESS_TIMEOUT_S)
    return median(samples)


async def _all(calls, timeout_s=PROGRESS_TIMEOUT_S):
    try:
        return await asyncio.wait_for(asyncio.gather(*calls), timeout_s)
    except TimeoutError:
        raise Failure(f"no response within {timeout_s} s") from None


async def _pause():
    await asyncio.sleep(random.uniform(0, 2 * MEAN_PAUSE_S))
