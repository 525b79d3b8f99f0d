"""Generate the section of REPORT.md that has the results of crashes.py."""

import textwrap
from statistics import median
from typing import Any

from tables import markdown

METHOD = """\
`bench/sdk/crashes.sh` starts a holder and a standby on each of {kills} locks. Once the
standbys are queued, it sends each victim SIGKILL at a random point in the keepalive
interval. A handoff ends when the standby prints that it has the lock, and a waiter has
left when the lock's state, polled every 5 ms, no longer lists it.

Quorate and etcd each have three members, a 30-second TTL, and no TLS, and use their Go
clients (`concurrency.Mutex` for etcd). PostgreSQL is a single server, with `psql` calling
`pg_advisory_lock` over TCP. The job under `quorate lock` exits on SIGTERM, and the time it
takes to stop is included. Everything shares one machine.

{date}: `{build}` build, etcd {etcd}, PostgreSQL {postgresql}, on
{machine}. The load average beforehand was {load_average}.\
"""


def render(result: dict[str, Any]) -> str:
    method = METHOD.format(kills=result["kills"], **result["origin"])
    paragraphs = [textwrap.fill(each, 100) + "\n" for each in method.split("\n\n")]
    lines = [
        [
            measure["title"],
            measure["system"],
            *(f"{pick(measure['seconds']):.3f}" for pick in (median, min, max)),
        ]
        for measure in result["measures"]
    ]
    columns = ["after `kill -9`", "system", "median, s", "fastest, s", "slowest, s"]
    table = markdown(columns, lines)
    return "\n".join(["## Recovery after a crash\n", table, *paragraphs])
