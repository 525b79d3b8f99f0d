"""Run Quorate or etcd members with their default flags, each with a gRPC client."""

import asyncio
import itertools
import os
import time
from contextlib import suppress

import grpc
from quorate_harness import Address, Cluster, Failure

rpc, services = grpc.protos_and_services("etcd/rpc.proto")
v3lock, lock_services = grpc.protos_and_services("etcd/v3lock.proto")

REQUEST_TIMEOUT_S = 15
# We consider a cluster failed if it makes no progress for this long.
PROGRESS_TIMEOUT_S = 45
# With gRPC's default backoff, we couldn't tell when a restarted member is back.
CHANNEL_OPTIONS = [
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 100),
    ("grpc.enable_http_proxy", 0),
]


class Member:
    """A member run by the harness, along with its gRPC client."""

    def __init__(self, server, member):
        self.server = server
        self.name = member.name
        self.url = member.url
        self.start = member.start
        self.signal = member.signal
        endpoint = member.url.removeprefix("http://")
        channel = grpc.aio.insecure_channel(endpoint, CHANNEL_OPTIONS)
        self.kv = services.KVStub(channel)
        self.leases = services.LeaseStub(channel)
        self.locks = lock_services.LockStub(channel)
        self.maintenance = services.MaintenanceStub(channel)

    async def put(self, key=b"key", size=256):
        request = rpc.PutRequest(key=key, value=os.urandom(size))
        await self.kv.Put(request, timeout=REQUEST_TIMEOUT_S)

    async def status(self):
        request = rpc.StatusRequest()
        return await self.maintenance.Status(request, timeout=REQUEST_TIMEOUT_S)


async def start(server, program, network, sync_ms):
    """Start the members, and return them once each one serves writes.

    Their logs and data go under the working directory.
    """
    addresses = [_address(network, host, sync_ms) for host in network.hosts]
    env = {"QUORATE_ALLOW_UNAUTHENTICATED": "true"}
    cluster = Cluster(program, "data", addresses=addresses, env=env, logs=".")
    for member in cluster.members:
        member.start()
    members = [Member(server, member) for member in cluster.members]
    # Creating the store takes many syncs, so we allow extra time.
    await next_write(members, "after the start", timeout_s=2 * PROGRESS_TIMEOUT_S)
    for member in members:
        await next_write([member], f"at {member.name} after the start")
    return members


async def roles(members):
    """Wait until the members agree on a leader, and return the leader and followers."""
    deadline = time.monotonic() + PROGRESS_TIMEOUT_S
    while time.monotonic() < deadline:
        statuses = {member: await member.status() for member in members}
        named = {status.leader for status in statuses.values()}
        for member, status in statuses.items():
            if named == {status.header.member_id}:
                return member, [other for other in members if other is not member]
        await asyncio.sleep(0.1)
    raise Failure(f"no leader within {PROGRESS_TIMEOUT_S} s")


async def term(members):
    return max([(await member.status()).raftTerm for member in members])


async def next_write(members, when, interval_s=0.05, timeout_s=PROGRESS_TIMEOUT_S):
    """Return the number of seconds until a put succeeds on any of `members`.

    We send a new put after every interval, or after 2% of the elapsed time if that's
    longer. Earlier puts are left pending, so client timeouts don't affect the result.
    """
    began = time.monotonic()
    written = asyncio.get_running_loop().create_future()

    async def attempt(member):
        with suppress(grpc.RpcError):
            await member.put()
            if not written.done():
                written.set_result(time.monotonic() - began)

    attempts = []
    for member in itertools.cycle(members):
        elapsed = time.monotonic() - began
        if written.done() or elapsed > timeout_s:
            break
        attempts.append(asyncio.create_task(attempt(member)))
        await asyncio.wait([written], timeout=max(interval_s, 0.02 * elapsed))
    for task in attempts:
        task.cancel()
    if not written.done():
        raise Failure(f"no write within {timeout_s} s {when}")
    return written.result()


def _address(network, host, sync_ms):
    return Address(
        network.client_address(host),
        2379,
        peer_host=network.peer_address(host),
        peer_name=network.peer_name(host),
        prefix=network.prefix(host) + (_slow_syncs(sync_ms) if sync_ms else []),
    )


def _slow_syncs(sync_ms):
    # With seccomp, strace only stops the member for these system calls.
    return [
        "strace",
        "--follow-forks",
        "--seccomp-bpf",
        "--output=/dev/null",
        "--trace=fsync,fdatasync",
        f"--inject=fsync,fdatasync:delay_enter={sync_ms}ms",
    ]
