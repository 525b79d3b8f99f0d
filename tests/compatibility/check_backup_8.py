#!/usr/bin/env python3
"""Check that a binary restores backups of format 8, which predates release 0.1.

Usage: check_backup_8.py PROGRAM

Commit b16e9579 wrote everything in backup-8/. Its own write.py recorded backup.snapshot,
data.tar.xz, and responses.json. The two stopped-member files add what those lack: leases
that belong to service tokens, running rollouts and schedules, a stored promotion, and a
lock in its lock delay. That backup came from `snapshot save --data-dir`.
"""

import base64
import json
import re
import subprocess
import sys
from pathlib import Path

from check import check, compare, repeat
from fixtures import extract
from member import FLAGS, IDENTITY, Member, encode
from quorate_harness import TIMEOUT, Failure, eventually, work_directory

DATA = Path(__file__).resolve().parent / "backup-8"

# Every deliberate difference from the recorded responses. Each row has a pattern for the
# request's path, the fields that differ (or None for the whole response), and the reason.
DIFFERENCES = [
    (
        r"/(barriers|latches|cyclic-barriers)/",
        None,
        "one kind of barrier replaced all three",
    ),
    (r"/sessions/", {"lock_delay"}, "lock_delay was removed"),
    (
        r"/sessions/",
        {"keepalive_interval", "client_deadline"},
        "they're now in milliseconds",
    ),
    (r"/clients$", {"labels"}, "rollouts no longer select clients by label"),
    (
        r"/rollout$",
        {"step", "steps", "min_acks", "detail"},
        "two stages replaced the steps",
    ),
    (r"/v1/namespaces/", {"usage.bytes"}, "a converted rollout has a different size"),
]
# The keys whose values are converted, because they refer to a rollout's steps.
CONVERTED_KEYS = r"/config/.*/rollout$|^/_timers/[^/]*/config/"

# The start and the end of each warning about backup.snapshot, for both of its namespaces.
WARNINGS = [
    ("replaced gates, so the keys under /{}/barriers/ ", ": gate"),
    ("replaced latches, so the keys under /{}/_meta/latches/ ", ": start"),
    (
        "replaced cyclic barriers, so the keys under /{}/_meta/cyclic-barriers/ ",
        ": stage",
    ),
    ("lock_delay has been removed, so these sessions under /{}/_sessions/ ", ""),
    ("labels of these clients under /{}/config/shop/aborted/clients/ ", ": good"),
    ("labels of these clients under /{}/config/shop/prod/clients/ ", ": bad, good"),
    ("finished rollouts under /{}/config/ ", ": shop/aborted"),
    (
        "release 2 under /{}/config/shop/prod/ continues with the canaries bad, good ",
        "",
    ),
]


def main(program):
    for run in [check_backup, check_stopped_member, check_data_directory]:
        with work_directory() as folder, Member(program, folder) as member:
            run(member)
        print(f"ok {run.__name__} with format 8")


def check_backup(member):
    backup = DATA / "backup.snapshot"
    warnings = restore(member, backup)
    expected = [
        (a.format(name), b) for a, b in WARNINGS for name in ["flushed", "logged"]
    ]
    compare("the number of warnings", len(expected), len(warnings))
    require_warnings(warnings, expected)
    for command in [
        ["snapshot", "status", backup],
        ["export", "etcd-snapshot", backup, "etcd.db"],
    ]:
        compare(
            f"the warnings of {command[0]}", warnings, warnings_of(member, *command)
        )

    reads = json.loads((DATA / "responses.json").read_text())
    check(member, without_differences([read for read in reads if read["in_backup"]]))

    member.start()
    member.log_in()
    check_quota(member, "flushed")
    check_queue(member, "/v1/ns/logged")
    member.stop()
    # The converted state has to make a valid backup in today's format.
    member.run("snapshot", "save", "--data-dir=data", "again.snapshot")
    compare(
        "its warnings", [], warnings_of(member, "snapshot", "status", "again.snapshot")
    )


def check_stopped_member(member):
    warnings = restore(member, DATA / "stopped-member.snapshot")
    expected = [
        ("/pay/config/shop/two-steps/ continues with the canaries first ", ""),
        ("/pay/config/shop/promoted/ continues with all clients", ""),
        ("/pay/config/shop/three-steps/ is aborted", ""),
        ("these locks under /pay/locks/ ", ": delayed"),
        ("these stored responses under /pay/_requests/ ", ""),
    ]
    require_warnings(warnings, expected)
    member.start()
    member.log_in()
    # These requests show that each token has exactly the keys and leases that it had, and
    # that a retried promotion gets its stored response.
    reads = json.loads((DATA / "stopped-member.json").read_text())
    for read in reads:
        # The session has a claim, so after a restore, not even its owner can renew it.
        if read["request"][1].endswith("/keepalive") and read["status"] == 200:
            read.update(status=404, body={"code": "session-not-found"})
    repeat(member, reads)
    compare(
        "the delayed lock",
        {"state": "held"},
        member.call("GET", "/v1/ns/pay/locks/delayed"),
    )
    check_rollouts(member, "/v1/ns/pay")
    # The backup was taken before the schedule's first tick.
    member.wait_until("/v1/ns/clock/queues/ticks", lambda queue: queue["messages"] == 1)
    check_quota(member, "pay")


def check_data_directory(member):
    extract(DATA / "data.tar.xz", member.directory)
    before = listing(member.directory / "data")
    listen = [f"--listen-{kind}-urls=http://127.0.0.1:0" for kind in ["client", "peer"]]
    for command in [
        [*FLAGS, *listen],
        ["snapshot", "save", "--data-dir=data", "saved"],
    ]:
        result = execute(member, *command)
        route = r"that build \(`quorate snapshot save .*this one \(`quorate snapshot restore "
        if result.returncode == 0 or not re.search(route, result.stderr):
            raise Failure(
                f"{command} must fail and explain how to upgrade:\n{result.stderr}"
            )
        compare("the data directory", before, listing(member.directory / "data"))


def without_differences(reads):
    for pattern, fields, reason in DIFFERENCES:
        matching = [read for read in reads if re.search(pattern, read["request"][1])]
        if fields is None:
            reads = [read for read in reads if read not in matching]
            removed = len(matching)
        else:
            removed = sum(
                remove(read["body"], field) for read in matching for field in fields
            )
        if not removed:
            raise Failure(f"no response differs for this reason: {reason}")
    for read in reads:
        for kv in read["body"].get("kvs", []):
            if re.search(CONVERTED_KEYS, base64.b64decode(kv["key"]).decode()):
                del kv["value"]
    return reads


def remove(body, field):
    """Remove a dotted field from a response or its items, and return how many there were."""
    *parents, name = field.split(".")
    for parent in parents:
        body = body[parent]
    return sum(
        each.pop(name, None) is not None for each in [body, *body.get("items", [])]
    )


def check_quota(member, namespace):
    """Check that the usage matches the keys, and that the limit is enforced from there."""
    span = {"key": encode(f"/{namespace}/"), "range_end": encode(f"/{namespace}0")}
    kvs = member.call("POST", "/v3/kv/range", span)["kvs"]
    pairs = [
        [base64.b64decode(kv.get(part, "")) for part in ["key", "value"]] for kv in kvs
    ]
    # Stored responses don't count.
    sizes = [len(key + value) for key, value in pairs if b"/_requests/" not in key]
    found = member.call("GET", f"/v1/namespaces/{namespace}")
    compare("the usage", {"keys": len(sizes), "bytes": sum(sizes)}, found["usage"])

    key = f"/{namespace}/kv/last"
    quota = found["quota"] | {"bytes": sum(sizes) + len(key) + 1}
    member.call("PUT", f"/v1/namespaces/{namespace}/quota", quota)
    for value, status in [("1", 200), ("12", 429)]:
        put = member.request(
            "POST", "/v3/kv/put", {"key": encode(key), "value": encode(value)}
        )
        compare(f"the status of a put of {value}", status, put[0])


def check_queue(member, base):
    session = member.call("POST", f"{base}/sessions", {})["id"]
    taken = member.call("POST", f"{base}/queues/jobs/claims", {"session": session})
    compare("the message", {"value": '"available"'}, taken)


def check_rollouts(member, base):
    aborted, running = (
        f"{base}/configs/shop/{env}" for env in ["three-steps", "two-steps"]
    )
    compare(
        "the rollout", {"state": "aborted"}, member.call("GET", f"{aborted}/rollout")
    )
    compare("the values", {"pool.size": 10}, member.call("GET", f"{aborted}/values"))

    expected = {"state": "running", "stage": "canary", "canaries": ["first"]}
    compare("the rollout", expected, member.call("GET", f"{running}/rollout"))
    session = member.call("GET", f"{running}/clients")["items"][0]["session"]

    def wait_for(field, value):
        def has_value():
            # A stage only passes once its clients have sent a keepalive after the bake.
            member.call("POST", f"{base}/sessions/{session}/keepalive")
            return member.call("GET", f"{running}/rollout")[field] == value

        eventually(has_value, f"a rollout whose {field} is {value}")

    wait_for("stage", "all")
    report = {"session": session, "status": "applied", "version": 2}
    member.call("PUT", f"{running}/clients/second", report)
    wait_for("state", "completed")
    compare("the values", {"pool.size": 20}, member.call("GET", f"{running}/values"))


def restore(member, backup):
    # Bumping the revision would compact the history that the check reads.
    flags = ["--data-dir=data", "--bump-revision=0", *IDENTITY]
    return warnings_of(member, "snapshot", "restore", backup, *flags)


def require_warnings(warnings, expected):
    for text, end in expected:
        if not any(text in warning and warning.endswith(end) for warning in warnings):
            raise Failure(f"no warning has {text!r} and ends with {end!r}: {warnings}")


def warnings_of(member, *arguments):
    result = execute(member, *arguments)
    if result.returncode != 0:
        raise Failure(f"{result.args} failed:\n{result.stderr}")
    return [line for line in result.stderr.splitlines() if line.startswith("Warning: ")]


def execute(member, *arguments):
    return subprocess.run(
        [member.program, *arguments],
        cwd=member.directory,
        env=member.env,
        capture_output=True,
        text=True,
        check=False,
        timeout=2 * TIMEOUT,
    )


def listing(folder):
    """Return the size and modification time of a directory and everything in it."""
    stats = [(path, path.stat()) for path in sorted([folder, *folder.rglob("*")])]
    return [(path, stat.st_size, stat.st_mtime_ns) for path, stat in stats]


if __name__ == "__main__":
    main(*sys.argv[1:])
