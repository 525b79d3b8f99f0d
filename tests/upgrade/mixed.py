#!/usr/bin/env python3
"""Check that two releases compute the same state from the same log.

Usage: mixed.py PREVIOUS PROGRAM

We send the operations in tests/compatibility/write.py to clusters whose leader runs one
release and whose followers run the other. Then every member must have the same hashes.
We compare the hashes ourselves, so it doesn't matter which release has the majority.
Finally, a follower has to get the same state from the leader's Raft snapshot.
"""

import base64
import itertools
import json
import sys
from typing import Any

import member as compatibility
import write
from quorate_harness import Cluster, Failure, Member, eventually, work_directory

FLAGS = [
    "--config-secret-key-file=secret-key",
    "--bcrypt-cost=4",
    # This keeps the leader in place even if the machine stalls.
    "--election-timeout=9000",
    # With a short log, a member that misses some writes needs a snapshot.
    "--snapshot-count=100",
    "--snapshot-catchup-entries=100",
]
MISSED_WRITES = 1500


class Client(compatibility.Member):
    """Sends write.py's requests to one member of an existing cluster."""

    def __init__(self, member: Member, token: str | None = None) -> None:
        self._member = member
        self.token = token


def main(previous: str, program: str) -> None:
    for leader, via in itertools.product(["old", "new"], repeat=2):
        with (
            work_directory() as folder,
            Cluster(previous, folder, flags=FLAGS) as cluster,
        ):
            (folder / "secret-key").write_text(compatibility.SECRET_KEY + "\n")
            cluster.start()
            first, *others = cluster.members
            upgrade(cluster, [first] if leader == "new" else others, program)
            move_leader(cluster, first)

            old, new = (others[0], first) if leader == "new" else (first, others[0])
            repeat_claim(old, new)
            client = Client(first if via == leader else others[0])
            send_everything(write.Recorder(client))
            compare(cluster)
            cluster.program = previous if leader == "new" else program
            catch_up_from_snapshot(others[1], Client(first, client.token))
            compare(cluster)
            if cluster.leader() is not first:
                raise Failure(f"{first.name} lost its leadership during the test")
        role = "the leader" if via == leader else f"a follower on the {via} release"
        print(f"ok with a leader on the {leader} release, through {role}", flush=True)


def upgrade(cluster: Cluster, members: list[Member], program: str) -> None:
    client = Client(cluster.members[0])
    client.wait_until("/v1/cluster", lambda body: body["cluster_version"])
    cluster.program = program
    for member in members:
        member.restart()


def move_leader(cluster: Cluster, member: Member) -> None:
    target = {"targetID": status(Client(member))["header"]["member_id"]}

    def has_moved() -> bool:
        leader = cluster.leader()
        if leader is not member:
            leader.fetch("POST", "/v3/maintenance/transfer-leadership", target)
        return leader is member

    eventually(has_moved, f"{member.name} to become the leader")


def repeat_claim(old: Member, new: Member) -> None:
    """Check that an old member rejects a repeated claim without harming it."""
    path = "/v1/locks/repeated/claims/0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42"
    for member, method, expected in [
        (old, "PUT", 400),
        (new, "PUT", 201),
        (old, "PUT", 400),
        (old, "DELETE", 400),
        (new, "PUT", 200),
        (new, "DELETE", 204),
    ]:
        body = {"ttl": "10m"} if method == "PUT" else None
        status, text = member.fetch(method, path, body)
        if status != expected:
            raise Failure(f"{method} at {member.name} returned {status} {text}")


def send_everything(data: write.Recorder) -> None:
    write.authentication(data)
    # The hashes only cover the history since the last compaction, so this comes early.
    write.compaction(data)
    write.each_record(data, "mixed")
    interrupt_rollout(data)
    # This sends the reads that the operations registered, and checks their statuses.
    list(data.responses())


def interrupt_rollout(data: write.Recorder) -> None:
    """Close a canary's session while it's applying a release.

    Each member makes up the failure that it stores for the canary, since the log entry
    only says that the session was closed.
    """
    config = "/v1/configs/shop/interrupted"
    data.call("POST", f"{config}/releases", {"changes": {"pool.size": 10}})
    session = data.call("POST", "/v1/sessions", {"ttl": write.LONG})["id"]
    canary, report = f"{config}/clients/web", {"session": session}
    data.call("PUT", canary, report | {"version": 1, "status": "applied"})
    release = {"changes": {"pool.size": 20}, "rollout": {"canaries": ["web"]}}
    data.call("POST", f"{config}/releases", release)
    data.call("PUT", canary, report | {"version": 2, "status": "applying"})
    data.call("DELETE", f"/v1/sessions/{session}")
    rollout = data.call("GET", f"{config}/rollout")
    if rollout["failed"] != 1:
        raise Failure(f"the canary should have failed: {rollout}")


def catch_up_from_snapshot(follower: Member, leader: Client) -> None:
    """Keep a follower stopped until the leader has purged the entries that it needs."""

    def snapshots() -> int:
        return int(follower.log.read_text().count("installed snapshot"))

    follower.stop()
    before = snapshots()
    for number in range(MISSED_WRITES):
        leader.call("PUT", f"/v1/kv/missed-{number % 10}", number)
    follower.start()
    eventually(lambda: snapshots() > before, f"{follower.name} to install a snapshot")
    follower.wait_until_ready()


def compare(cluster: Cluster) -> None:
    """Fail unless all the members have the same hashes at the same log index."""
    # A login doesn't survive a member's restart, so we always need a new one.
    root = Client(cluster.leader())
    root.log_in()
    clients = {each.name: Client(each, root.token) for each in cluster.members}

    def applied() -> set[str]:
        return {status(client)["raftAppliedIndex"] for client in clients.values()}

    def hashes_at_one_index() -> dict[str, dict[str, int]] | None:
        before = applied()
        found = {name: hashes(client) for name, client in clients.items()}
        return found if len(before) == 1 and applied() == before else None

    found = eventually(hashes_at_one_index, "the members to apply the same entries")
    first, *others = found.values()
    if any(other != first for other in others):
        lines = [f"{name}: {each}" for name, each in found.items()]
        lines += differing_keys(clients)
        raise Failure("the releases computed different states:\n" + "\n".join(lines))


def status(client: Client) -> Any:
    return client.call("POST", "/v3/maintenance/status", {})


def hashes(client: Client) -> dict[str, int]:
    """Hash the keys with their history, and then the leases, users, and quotas too."""
    return {
        kind: client.call("POST", f"/v3/maintenance/{kind}", {})["hash"]
        for kind in ["hashkv", "hash"]
    }


def differing_keys(clients: dict[str, Client]) -> list[str]:
    """Describe each member's version of the keys that aren't the same everywhere."""
    everything = {"key": "AA==", "range_end": "AA==", "serializable": True}
    stored = {
        name: set(map(describe, client.call("POST", "/v3/kv/range", everything)["kvs"]))
        for name, client in clients.items()
    }
    shared = set.intersection(*stored.values())
    return [f"{name}: {kv}" for name in stored for kv in sorted(stored[name] - shared)]


def describe(kv: dict[str, str]) -> str:
    key, value = (base64.b64decode(kv.pop(field, "")) for field in ["key", "value"])
    return f"{key!r} = {value!r} {json.dumps(kv)}"


if __name__ == "__main__":
    main(*sys.argv[1:])
