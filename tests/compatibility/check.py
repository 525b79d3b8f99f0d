#!/usr/bin/env python3
"""Check that a binary can open the data stored by every release in this directory.

Usage: check.py PROGRAM

For each release, write.py saved a data directory, a backup, and that release's
responses. The binary must return the same responses from both the data directory and
the backup, and must still do so after a write and a restart. Responses are allowed to
have new fields. The binary must also be able to use the release's `quorate init` and
`config follow --to` directories.
"""

import json
import sys
from functools import partial
from pathlib import Path

import follow_directory
import init_directory
from fixtures import extract
from member import Member, encode, minor_release
from quorate_harness import Failure, work_directory

HERE = Path(__file__).resolve().parent
ADVICE = """\
This build can't use the data of release {}. Users still have data like it, so fix the code and
leave the fixture as it is. See "Change a format" in CONTRIBUTING.md."""


def main(program):
    own = minor_release(program)
    if not (HERE / own).is_dir():
        sys.exit(f"tests/compatibility has no data of release {own}: run `make stored-data`")
    checks = {
        "data directory": partial(check_store, unpack),
        "backup": partial(check_store, restore),
        "cluster version": check_cluster_version,
        "init directory": init_directory.check,
        "follow directory": follow_directory.check,
    }
    for release in sorted(HERE.glob("[0-9]*")):
        for name, run in checks.items():
            with work_directory() as folder:
                try:
                    run(program, release, folder)
                except Failure as failure:
                    sys.exit(f"FAILED the {name}: {failure}\n{ADVICE.format(release.name)}")
            print(f"ok the {name} of release {release.name}")


def check_store(prepare, program, release, folder):
    with Member(program, folder) as member:
        check(member, prepare(member, release))


def check_cluster_version(program, release, folder):
    """Check that a member won't propose a command that the release can't decode."""
    with Member(program, folder) as member:
        unpack(member, release)
        member.start()
        member.log_in()
        member.set_alarm("DEACTIVATE")
        _, problem = member.request("POST", "/v1/queues/jobs/dead-letters/1/retry")
        code = "cluster-version-too-low" if release.name == "0.1" else "message-not-found"
        compare("retrying a dead letter", {"code": code}, problem)


def unpack(member, release):
    """Create the member's data directory and return the reads that apply to it."""
    extract(release / "data.tar.xz", member.directory)
    return reads_of(release)


def restore(member, release):
    """Do the same as `unpack`, but from the backup.

    The restored cluster has a different ID and different members.
    """
    member.restore(release / "backup.snapshot")
    return [read for read in reads_of(release) if read["in_backup"]]


def reads_of(release):
    return json.loads((release / "responses.json").read_text())


def check(member, reads):
    member.start()
    member.log_in()
    alarms = member.call("POST", "/v3/maintenance/alarm", {"action": "GET"})
    compare("the alarms", {"alarms": [{"alarm": "NOSPACE"}]}, alarms)
    member.set_alarm("DEACTIVATE")
    repeat(member, reads)

    key = {"key": encode("new")}
    put = member.call("POST", "/v3/kv/put", key | {"value": encode("written")})
    member.stop()
    member.start()
    member.log_in()
    repeat(member, reads)
    written = {"value": encode("written"), "mod_revision": put["header"]["revision"]}
    compare("the new key", {"kvs": [written]}, member.call("POST", "/v3/kv/range", key))
    member.stop()


def repeat(member, reads):
    for read in reads:
        status, body = member.request(*read["request"])
        where = " ".join(json.dumps(part) for part in read["request"][:3] if part)
        if status != read["status"]:
            raise Failure(f"{where}: expected the status {read['status']}, got {status} {body}")
        compare(f"{where}: body", read["body"], body)


def compare(where, expected, found):
    """Fail unless `found` contains everything in `expected`."""
    if isinstance(expected, dict) and isinstance(found, dict):
        for name, value in expected.items():
            compare(f"{where}.{name}", value, found.get(name))
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for index, pair in enumerate(zip(expected, found)):
            compare(f"{where}[{index}]", *pair)
    elif expected != found:
        raise Failure(f"{where}: expected {expected!r:.200}, got {found!r:.200}")


if __name__ == "__main__":
    main(*sys.argv[1:])
