"""Measure how soon a killed process gives up its lock, and add that to REPORT.md."""

import argparse
import base64
import json
import os
import random
import select
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from subprocess import DEVNULL, PIPE

import crash_report
from quorate_harness import TIMEOUT, Cluster, Process, eventually, reserve_port
from results import describe_origin, store
from servers import HERE, post

KEEPALIVE_INTERVAL = 10
POLL_INTERVAL = 0.005
# Long enough for a queued standby to be doing nothing but waiting.
SETTLE_TIME = 1


@dataclass
class Locks:
    """A way to use a running system's locks, which are identified by number."""

    # Returns a command that acquires the lock, prints "held", and then keeps it.
    command: Callable[[int], list[str]]
    has_waiter: Callable[[int], bool]
    env: dict[str, str]


def main() -> None:
    options = parse_options()
    # Make sure the servers are cleaned up on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    origin = describe_origin(options.build or options.program.parent.name, options.etcd)
    origin["postgresql"] = output("postgres", "--version").split()[2]
    measures: list[dict[str, object]] = []

    def measure(
        title: str, system: str, trial: Callable[[Locks, int], float], locks: Locks
    ) -> None:
        first = len(measures) * options.kills
        with ThreadPoolExecutor(options.kills) as threads:
            numbers = range(first, first + options.kills)
            seconds = [
                round(s, 4) for s in threads.map(lambda n: trial(locks, n), numbers)
            ]
        measures.append({"title": title, "system": system, "seconds": seconds})

    with tempfile.TemporaryDirectory(dir=options.data_root) as name:
        folder = Path(name)
        with Cluster(options.program, folder / "quorate") as cluster:
            cluster.start()
            title = "holder to a standby"
            shared = sdk(cluster, QUORATE_SESSION_DIR=str(folder / "sessions"))
            measure(title, "Quorate, with a session directory", handoff, shared)
            measure(title, "Quorate, without one", handoff, sdk(cluster))
        with postgresql(folder) as locks:
            measure(title, "PostgreSQL", handoff, locks)
        with Cluster(options.etcd, folder / "etcd") as other:
            other.start()
            measure(title, "etcd", handoff, etcd(other))
        with cluster:
            cluster.start()
            measure("a waiter leaves the queue", "Quorate", departure, sdk(cluster))
            measure(
                "`quorate lock` to the next holder", "Quorate", handoff, cli(cluster)
            )

    result = {
        "row": "crashes",
        "origin": origin,
        "kills": options.kills,
        "measures": measures,
    }
    store(options.output, {"crashes": result})
    print(crash_report.render(result))


def handoff(locks: Locks, number: int) -> float:
    with contenders(locks, number) as (holder, standby):
        began = time.monotonic()
        holder.kill()
        await_grant(standby)
        return time.monotonic() - began


def departure(locks: Locks, number: int) -> float:
    with contenders(locks, number) as (_, standby):
        began = time.monotonic()
        standby.kill()
        while locks.has_waiter(number):
            if time.monotonic() > began + TIMEOUT:
                raise TimeoutError(f"the killed waiter for lock {number} never left")
            time.sleep(POLL_INTERVAL)
        return time.monotonic() - began


@contextmanager
def contenders(locks: Locks, number: int) -> Iterator[tuple[Process, Process]]:
    """Yield a holder and a queued standby, at a random point between keepalives."""
    env = os.environ | locks.env
    if directory := env.get("QUORATE_SESSION_DIR"):
        # With a shared directory, the other locks' standbys would speed up the recovery.
        env["QUORATE_SESSION_DIR"] = f"{directory}-{number}"

    def start() -> Process:
        return Process(locks.command(number), Path(log.name), env=env, stdout=PIPE)

    with tempfile.NamedTemporaryFile() as log, start() as holder:
        await_grant(holder)
        with start() as standby:
            eventually(lambda: locks.has_waiter(number), "a queued standby")
            time.sleep(SETTLE_TIME + random.uniform(0, KEEPALIVE_INTERVAL))
            yield holder, standby
            standby.stop()
        holder.stop()


def await_grant(process: Process) -> None:
    assert process.stdout
    if not select.select([process.stdout], [], [], TIMEOUT)[0]:
        raise TimeoutError(f"{process.args!r} didn't get its lock")
    if process.stdout.readline() != b"held\n":
        raise process.failure()


def sdk(cluster: Cluster, **env: str) -> Locks:
    def has_waiter(number: int) -> bool:
        _, lock = cluster.members[0].fetch("GET", f"/v1/locks/{number}")
        return bool(json.loads(lock)["waiting"])

    program = str(HERE / "go/holder/holder")
    env = cluster.environment() | {"QUORATE_SESSION_DIR": ""} | env
    return Locks(lambda number: [program, str(number)], has_waiter, env)


def cli(cluster: Cluster) -> Locks:
    job = ["sh", "-c", "echo held; exec sleep 600"]
    return replace(
        sdk(cluster), command=lambda n: [cluster.program, "lock", str(n), "--", *job]
    )


def etcd(cluster: Cluster) -> Locks:
    def has_waiter(number: int) -> bool:
        keys = {
            field: base64.b64encode(f"{number}{suffix}".encode()).decode()
            for field, suffix in [("key", "/"), ("range_end", "0")]
        }
        return len(post(cluster.members[0], "/v3/kv/range", keys)["kvs"]) > 1

    program = str(HERE / "fleet/etcd-holder/etcd-holder")
    return Locks(lambda n: [program, str(n)], has_waiter, cluster.environment())


@contextmanager
def postgresql(folder: Path) -> Iterator[Locks]:
    # PostgreSQL won't run as root, so it appears as another user in a user namespace.
    user = ["unshare", "--map-user=1000", "--map-group=1000"] * (os.geteuid() == 0)
    data, port = str(folder / "postgresql"), reserve_port()
    output(*user, "initdb", "--pgdata", data, "--auth=trust", "--username=bench")
    psql = ["psql", "-XAtq", f"postgresql://bench@127.0.0.1:{port}/postgres"]

    def command(number: int) -> list[str]:
        # psql buffers its output, so a shell announces the grant. The shell doesn't
        # inherit the connection.
        lock = f"DO 'BEGIN PERFORM pg_advisory_lock({number}); END'"
        return [*psql, "-c", lock, "-c", r"\! echo held; exec sleep 600"]

    def has_waiter(number: int) -> bool:
        query = f"SELECT 1 FROM pg_locks WHERE objid = {number} AND NOT granted"
        return bool(output(*psql, "-c", query))

    def is_ready() -> bool:
        server.assert_running()
        return subprocess.call([*psql, "-c", ""], stderr=DEVNULL) == 0

    flags = ["-D", data, "-h", "127.0.0.1", "-p", str(port), "-k", ""]
    with Process([*user, "postgres", *flags], folder / "postgresql.log") as server:
        eventually(is_ready, "PostgreSQL")
        yield Locks(command, has_waiter, {})
        server.stop()


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/sdk/crashes.sh", description=__doc__)
    add = parser.add_argument
    add("program", type=lambda text: Path(text).resolve(), help="the path of quorate")
    add("--etcd", required=True, help="crashes.sh passes the newest release")
    add("--kills", type=int, default=15, help="for each measure")
    add("--build", help="its name in the report; default: the program's folder")
    add("--output", type=Path, default=HERE, help="for REPORT.md and results.json")
    add("--data-root", default="/var/tmp", help="on a real disk")
    return parser.parse_args()


if __name__ == "__main__":
    main()
