#!/usr/bin/env python3
"""Record what a release stores, in a directory named after the binary's release.

Usage: write.py PROGRAM

Only the fixtures that the release doesn't have yet are recorded, and their hashes are
added to SHA256SUMS. This file records the data directory and the backup, and each other
kind of fixture has its own module.

We write every kind of record twice. The records in the `flushed` namespace end up in
the store's tables, and their log entries are purged. Those in `logged` exist only in
the log, because we kill the member afterward. When you add a new kind of record, write
one here and add a read that exposes it.

The commands in the log are a stored format too, so we also include any commands that
are missing from the log in tests/cluster-versions. TrimResponses isn't in either log.
It's impractical to trigger through the API, since it's only proposed when a client has
more than 66,560 stored responses.

The data must stay valid over time. Leases and timers are fine because they only run
while the member is up, but nothing we compare may depend on the date.
"""

import json
import re
import shutil
import sys
from pathlib import Path

import follow_directory
import init_directory
import sdk_caches
from fixtures import freeze, is_frozen, pack
from member import ROOT_PASSWORD, Member, encode, minor_release
from quorate_harness import Failure, work_directory

HERE = Path(__file__).resolve().parent
# Fields that vary with the clock, the member's in-memory state, the cluster ID, or
# unrelated writes.
VOLATILE = {"header", "revision", "TTL", "expires_in", "since", "limits"}
# Long enough to outlast any check.
LONG = "24h"


class Recorder:
    """A helper that writes records and collects the requests that read them back."""

    def __init__(self, member):
        self.member = member
        self.call = member.call
        self.reads = []

    def etcd(self, path, **body):
        return self.call("POST", f"/v3/{path}", body)

    def read(self, method, path, body=None, headers=None, *, status=200, only=None, in_backup=True):
        """Register a request, which must have no side effects.

        `only` lists the fields to compare. By default, all of them are compared.
        """
        self.reads.append(([method, path, body, headers], status, only, in_backup))

    def read_etcd(self, path, **body):
        self.read("POST", f"/v3/{path}", body)

    def responses(self):
        for request, expected, only, in_backup in self.reads:
            status, body = self.member.request(*request)
            if status != expected:
                raise Failure(f"{request}: {status} {body}")
            body = {name: body[name] for name in only} if only is not None else stable(body)
            yield {"request": request, "status": status, "body": body, "in_backup": in_backup}


def main(program):
    program = str(Path(program).resolve())
    release = HERE / minor_release(program)
    recorders = [
        (["data.tar.xz", "backup.snapshot", "responses.json"], record),
        *((kind.FILES, kind.record) for kind in [init_directory, follow_directory, sdk_caches]),
    ]
    missing = [
        (names, recorder)
        for names, recorder in recorders
        if not any(is_frozen(release / name) for name in names)
    ]
    if not missing:
        sys.exit(
            f"release {release.name} is already recorded, and its fixtures must never change; "
            "if a build can't read them, fix the code"
        )
    for names, recorder in missing:
        with work_directory() as folder:
            recorder(program, folder)
            for path in (folder / name for name in names):
                for file in sorted(path.iterdir()) if path.is_dir() else [path]:
                    freeze(release / file.relative_to(folder), file.read_bytes())
        print(f"recorded {', '.join(names)} for release {release.name}")


def record(program, folder):
    with Member(program, folder) as member:
        data = Recorder(member)
        member.start()
        recover(data)
        authentication(data)
        compaction(data)
        downgrade(data)
        each_record(data, "flushed")
        member.set_alarm("ACTIVATE")
        # Taking a backup flushes the store, which lets the member purge its log.
        save(member, "flushed.snapshot")
        flushed = int(data.etcd("maintenance/status")["raftIndex"])

        member.set_alarm("DEACTIVATE")
        each_record(data, "logged")
        lines = ",\n".join(json.dumps(response) for response in data.responses())
        member.set_alarm("ACTIVATE")
        member.kill()
        check_log(member, flushed)
        pack(member.directory / "data", member.directory / "data.tar.xz")

        # This backup flushes the store too, so it has to come after we archive the data
        # directory.
        member.start()
        member.log_in()
        save(member, "backup.snapshot")
        (folder / "responses.json").write_text(f"[\n{lines}\n]\n")


def recover(data):
    """Create recovery records by restoring the empty cluster from its own backup."""
    member = data.member
    former = data.etcd("maintenance/status")["header"]["cluster_id"]
    save(member, "empty.snapshot")
    member.stop()
    shutil.rmtree(member.directory / "data")
    member.restore("empty.snapshot")
    member.start("--snapshot-catchup-entries=1")
    data.call("PUT", f"/v1/cluster/recoveries/{int(former):016x}/confirmation")


def authentication(data):
    data.etcd("auth/user/add", name="root", password=ROOT_PASSWORD)
    data.etcd("auth/role/add", name="root")
    data.etcd("auth/user/grant", user="root", role="root")
    # The store also records that authentication was disabled at some point.
    data.etcd("auth/enable")
    data.member.log_in()
    data.etcd("auth/disable")
    data.member.token = None
    data.etcd("auth/enable")
    data.member.log_in()
    data.read_etcd("auth/status")
    data.read_etcd("auth/user/list")
    data.read_etcd("auth/role/list")
    data.read("GET", "/v1/tokens")
    # Requesting the first ticket makes the cluster store its ticket key.
    data.call("POST", "/v1/stream-tickets", {"stream": "/v1/watch?prefix=app/"})


def compaction(data):
    key = encode("compacted")
    first = data.etcd("kv/put", key=key, value=encode("one"))["header"]["revision"]
    second = data.etcd("kv/put", key=key, value=encode("two"))["header"]["revision"]
    data.etcd("kv/compaction", revision=second, physical=True)
    data.read("POST", "/v3/kv/range", {"key": key, "revision": first}, status=400, only=["code"])
    data.read_etcd("kv/range", key=key, revision=second)


def downgrade(data):
    major, minor, _ = data.etcd("maintenance/status")["version"].split(".")
    data.etcd("maintenance/downgrade", action="ENABLE", version=f"{major}.{int(minor) - 1}")
    data.read("POST", "/v3/maintenance/status", {}, only=["downgradeInfo"])


def each_record(data, namespace):
    base = f"/v1/ns/{namespace}"
    quota = {"bytes": 10_000_000, "keys": 1000, "sessions": 100, "writes_per_second": 10_000}
    data.call("PUT", f"/v1/namespaces/{namespace}/quota", quota)
    data.read("GET", f"/v1/namespaces/{namespace}")
    body = {"ttl": LONG, "name": "billing", "labels": {"zone": "a"}}
    session = data.call("POST", f"{base}/sessions", body)["id"]
    data.read("GET", f"{base}/sessions/{session}")
    members(data, namespace)
    access(data, namespace)
    keys(data, f"/{namespace}/kv/")
    session_changes(data, base)
    locks(data, base, session)
    guarded_write(data, base, session)
    cancelled_claim(data, base, session)
    barriers(data, base)
    queues(data, base, session)
    configuration(data, base, session)
    aborted_rollout(data, base, session)
    ended_secrecy(data, base)
    # This also covers the records that aren't visible through any other read.
    for prefix in [f"/{namespace}/", f"/_timers/{namespace}/"]:
        data.read_etcd("kv/range", **below(prefix))
    schedule(data, f"/v1/ns/{namespace}-clock")
    due_schedule(data, f"/v1/ns/{namespace}-clock")


def members(data, name):
    added = data.etcd(
        "cluster/member/add", peerURLs=[f"http://{name}.invalid:2380"], isLearner=True
    )
    data.etcd("cluster/member/remove", ID=added["member"]["ID"])
    data.read("POST", "/v3/cluster/member/list", {}, in_backup=False)


def access(data, name):
    data.etcd("auth/role/add", name=name)
    data.etcd("auth/role/grant", name=name, perm={"permType": "READWRITE"} | below(f"/{name}/"))
    data.etcd("auth/user/add", name=name, password="password")
    data.etcd("auth/user/grant", user=name, role=name)
    data.read_etcd("auth/role/get", role=name)
    data.read_etcd("auth/user/get", name=name)
    data.read("POST", "/v3/auth/authenticate", {"name": name, "password": "password"}, only=[])

    body = {"namespace": name, "prefix": "shop/", "scopes": ["config:read"], "expires_in": "never"}
    valid = data.call("POST", "/v1/tokens", body | {"name": f"{name}-valid"})
    revoked = data.call("POST", "/v1/tokens", body | {"name": f"{name}-revoked"})
    data.call("DELETE", f"/v1/tokens/{revoked['id']}")
    data.read("GET", "/v1/me", None, bearer(valid))
    data.read("GET", "/v1/me", None, bearer(revoked), status=401, only=["code"])

    # This token has no namespace, which must never be misread as "all namespaces".
    body = {"name": f"{name}-keys", "keys": [f"{name}-services/"], "expires_in": "never"}
    keys_only = bearer(data.call("POST", "/v1/tokens", body))
    covered, other = encode(f"{name}-services/billing"), encode(f"/{name}/kv/leased")
    data.call("POST", "/v3/kv/put", {"key": covered, "value": encode("10.0.0.7")}, keys_only)
    data.read("GET", "/v1/me", None, keys_only)
    data.read("POST", "/v3/kv/range", {"key": covered}, keys_only)
    data.read("POST", "/v3/kv/range", {"key": other}, keys_only, status=403, only=["code"])


def keys(data, prefix):
    """Write a variety of keys and leases.

    These include a key that has several versions and a tombstone, as well as a large
    value. The leases are created both with and without a caller-chosen ID.
    """
    key = encode(prefix + "history\0")
    changes = [data.etcd("kv/put", key=key, value=encode(value)) for value in ["one", "two"]]
    changes.append(data.etcd("kv/deleterange", key=key))
    put = {"request_put": {"key": key, "value": encode("three")}}
    changes.append(data.etcd("kv/txn", compare=[{"key": key, "version": 0}], success=[put]))
    revisions = [change["header"]["revision"] for change in changes]
    for revision in revisions:
        data.read_etcd("kv/range", key=key, revision=revision)
    data.read_etcd("watch", create_request={"key": key, "start_revision": revisions[0]})

    # Values of 16 KiB or more are stored in a separate area.
    data.etcd("kv/put", key=encode(prefix + "large"), value=encode("x" * 16 * 1024))
    kept = data.etcd("lease/grant", TTL=86_400, ID=revisions[0])["ID"]
    revoked = data.etcd("lease/grant", TTL=86_400)["ID"]
    data.etcd("kv/put", key=encode(prefix + "leased"), value=encode("kept"), lease=kept)
    data.etcd("kv/put", key=encode(prefix + "revoked"), value=encode("gone"), lease=revoked)
    data.etcd("lease/revoke", ID=revoked)
    data.read_etcd("lease/timetolive", ID=kept, keys=True)
    data.call("PUT", f"/v1/kv/{prefix.replace('/', '%2F')}expiring?ttl={LONG}", "soon")


def session_changes(data, base):
    """Change one session's TTL (LeaseTtl) and let another one expire (LeaseExpire)."""
    longer, expired = (data.call("POST", f"{base}/sessions", {"ttl": "1h"})["id"] for _ in range(2))
    data.call("POST", f"{base}/sessions/{longer}/keepalive", {"ttl": LONG})
    data.read("GET", f"{base}/sessions/{longer}")

    lock = f"{base}/locks/expired"
    data.call("PUT", f"{lock}/claims/{expired}.{'a' * 16}", {})
    # We wait until now to shorten the TTL, so that the session can't expire before it
    # acquires the lock.
    data.call("DELETE", f"{base}/sessions/{expired}?after=1s")
    data.member.wait_until(lock, lambda body: body["state"] == "free")
    data.read("GET", lock)
    data.read("GET", f"{base}/sessions/{expired}", status=404, only=["code"])


def locks(data, base, session):
    claim, waiter = (f"{session}.{letter * 16}" for letter in "ab")
    data.call("PUT", f"{base}/locks/job/claims/{claim}", {"meta": {"pod": "billing-1"}})
    data.call("PUT", f"{base}/locks/job/claims/{waiter}", {"keep_position": True, "wait": "0s"})
    # Breaking a claim leaves a notice for its session.
    data.call("PUT", f"{base}/locks/broken/claims/{claim}", {})
    data.call("DELETE", f"{base}/locks/broken/claims/{claim}?force=true&reason=stuck")
    data.call("PUT", f"{base}/rw-locks/catalog/claims/{claim}", {"mode": "shared"})
    if data.call("GET", "/v1/cluster")["cluster_version"] >= 2:
        data.call("PUT", f"{base}/semaphores/workers", {"declared_limit": 4})
    data.call("PUT", f"{base}/semaphores/workers", {"limit": 3})
    data.call("PUT", f"{base}/semaphores/workers/claims/{claim}", {"permits": 2})
    data.call("PUT", f"{base}/elections/primary/candidates/{claim}", {"value": "billing-1"})
    data.call("PUT", f"{base}/groups/replicas/members/{session}", {"value": "billing-1"})
    for path in ["locks/job", "rw-locks/catalog", "semaphores/workers", "elections/primary"]:
        data.read("GET", f"{base}/{path}")
    data.read("GET", f"{base}/groups/replicas")


def guarded_write(data, base, session):
    """Make a write that's conditional on a lock's fencing token (Guarded)."""
    token = data.call("PUT", f"{base}/locks/guard/claims/{session}.{'a' * 16}", {})["token"]
    counter = f"{base}/counters/guarded"
    data.call("POST", f"{counter}/increments", {"by": 3}, {"If-Lock": f'"guard";token={token}'})
    data.read("GET", counter)


def cancelled_claim(data, base, session):
    """Disconnect a waiting client so that the member withdraws its claim
    (CancelClaim).
    """
    lock = f"{base}/locks/abandoned"
    holder, waiter = (f"{lock}/claims/{session}.{letter * 16}" for letter in "ab")
    data.call("PUT", holder, {})
    with data.member.send("PUT", waiter, {"wait": "10m"}):
        data.member.wait_until(lock, lambda body: body["waiting"] == 1)
    data.member.wait_until(lock, lambda body: body["waiting"] == 0)
    data.read("GET", lock)


def barriers(data, base):
    data.call("PUT", f"{base}/barriers/start/parties/billing-1", {"count": 3, "ttl": "720h"})
    data.call("PUT", f"{base}/barriers/stage/parties/billing-1", {"count": 1})
    data.call("POST", f"{base}/barriers/stage/abort", {"reason": "no input"})
    data.read("GET", f"{base}/barriers/stage")
    data.read("GET", f"{base}/barriers/start")


def queues(data, base, session):
    """Write a message in each state, and a counter with a stored idempotent
    response.
    """
    queue = f"{base}/queues/jobs"
    data.call("PUT", queue, {"max_attempts": 1})
    for message in ["dead", "taken", "available"]:
        data.call("POST", f"{queue}/messages", message)
    data.call("POST", f"{queue}/messages?delay={LONG}", "delayed")
    dead = data.call("POST", f"{queue}/claims", {"session": session})
    data.call("POST", f"{queue}/claims/{dead['claim']}/nack", {"delay": "0s"})
    data.call("POST", f"{queue}/claims", {"session": session})
    data.read("GET", queue)
    data.read("GET", f"{queue}.dead")

    increment = (
        "POST",
        f"{base}/counters/stock/increments",
        {"by": 7},
        {"Idempotency-Key": "once"},
    )
    data.call(*increment)
    data.read(*increment)
    data.read("GET", f"{base}/counters/stock")


def configuration(data, base, session):
    """Write a schema, a secret, and two releases.

    The first release is complete. The second is partway through its rollout and has one
    failure.
    """
    config = f"{base}/configs/shop/prod"
    first = {
        "message": "first",
        "changes": {"db.password": "swordfish", "pool.size": 10},
        "secret": ["db.password"],
        "schema": {"properties": {"pool.size": {"type": "integer"}}},
    }
    data.call("POST", f"{config}/releases", first)
    report = {"session": session, "status": "applied", "version": 1}
    for client in ["good", "bad"]:
        data.call("PUT", f"{config}/clients/{client}", report)
    rollout = {
        "canaries": ["good", "ba*"],
        "bake": LONG,
        "timeout": LONG,
        "max_failures": 1,
        "allow_restarts": True,
    }
    data.call("POST", f"{config}/releases", {"changes": {"pool.size": 20}, "rollout": rollout})
    report["version"] = 2
    data.call("PUT", f"{config}/clients/good", report)
    data.call("PUT", f"{config}/clients/bad", report | {"status": "failed", "error": "too large"})
    for part in ["releases", "releases/2", "schema", "rollout", "clients"]:
        data.read("GET", f"{config}/{part}")
    data.read("GET", f"{config}/values?secrets=reveal")


def aborted_rollout(data, base, session):
    """Take a rollout past its canary stage (EndWait), then abort it
    (ControlRollout).
    """
    config = f"{base}/configs/shop/aborted"
    data.call("POST", f"{config}/releases", {"changes": {"pool.size": 10}})
    report = {"session": session, "status": "applied", "version": 1}
    data.call("PUT", f"{config}/clients/good", report)
    # This client never applies the release, so the second stage can't pass.
    data.call("PUT", f"{config}/clients/slow", report)
    rollout = {"canaries": ["good"], "bake": "1s", "timeout": LONG}
    data.call("POST", f"{config}/releases", {"changes": {"pool.size": 20}, "rollout": rollout})
    data.call("PUT", f"{config}/clients/good", report | {"version": 2})

    def has_passed(rollout):
        # A stage only passes once its clients have sent a keepalive after the bake.
        data.member.call("POST", f"{base}/sessions/{session}/keepalive")
        return rollout["stage"] == "all"

    data.member.wait_until(f"{config}/rollout", has_passed)
    data.call("POST", f"{config}/rollout/abort")
    data.read("GET", f"{config}/rollout")


def ended_secrecy(data, base):
    """Write a key that's secret in only one release."""
    config = f"{base}/configs/shop/public"
    for field in ["secret", "not_secret"]:
        data.call("POST", f"{config}/releases", {"changes": {"user": "ann"}, field: ["user"]})
    data.read("GET", f"{config}/releases")
    data.read("GET", f"{config}/values")


def schedule(data, base):
    """Write a running schedule and a paused one.

    A running schedule writes keys when it's due, so we put schedules in their own
    namespace and don't compare the keys in that namespace.
    """
    for name, paused in [("running", False), ("paused", True)]:
        body = {"cron": "0 3 1 1 *", "time_zone": "+02:00", "queue": "jobs", "paused": paused}
        data.call("PUT", f"{base}/schedules/{name}", body)
        data.read("GET", f"{base}/schedules/{name}", only=list(body))


def due_schedule(data, base):
    """Let a schedule send a message (Tick), then pause it to keep the data stable."""
    path, queue = f"{base}/schedules/due", f"{base}/queues/due"
    body = {"cron": "* * * * * *"}
    data.call("PUT", queue, {})
    data.call("PUT", path, body)
    data.member.wait_until(queue, lambda body: body["messages"] == 1)
    data.call("PUT", path, body | {"paused": True})
    data.read("GET", path)
    data.read("GET", queue)


def save(member, file):
    user = {"QUORATE_USER": f"root:{ROOT_PASSWORD}"} if member.token else {}
    member.run("snapshot", "save", file, **user)


def check_log(member, flushed):
    """Fail unless the log has every record type and the store ends at index
    `flushed`.
    """
    dump = member.run("wal", "dump", "data/wal")
    # These types are listed in src/wal/src/format.rs.
    for record in ["metadata", "entry", "state", "crc", "snapshot", "purge"]:
        if not re.search(rf"^ *\d+ {record} ", dump, re.MULTILINE):
            raise Failure(f"the log has no record of the type {record}:\n{dump}")
    last = {name: int(index) for name, index in re.findall(r"(snapshot|purge) +index=(\d+)", dump)}
    if last != {"snapshot": flushed, "purge": flushed - 1}:
        raise Failure(f"the store should end at the index {flushed}, but the log has {last}")


def stable(value):
    if isinstance(value, dict):
        return {name: stable(part) for name, part in value.items() if name not in VOLATILE}
    return [stable(item) for item in value] if isinstance(value, list) else value


def below(prefix):
    """Return the range of keys under `prefix`, which must end with a slash."""
    return {"key": encode(prefix), "range_end": encode(prefix[:-1] + "0")}


def bearer(token):
    return {"Authorization": f"Bearer {token['token']}"}


if __name__ == "__main__":
    main(*sys.argv[1:])
