"""Define the conditions that `make wan` tests.

Each condition applies for the cluster's entire lifetime.
"""

from collections.abc import Callable
from dataclasses import dataclass

from holders import holders
from latency import latency
from network import Link
from scenarios import large_put, leader_frozen, leader_killed, liveness


@dataclass(frozen=True)
class Row:
    condition: str
    scenario: Callable
    link: Link | None = None
    sync_ms: int = 0
    dns_s: float = 0
    sizes: tuple[int, ...] = (3, 5)


# The slowest rows come first, so that they start first.
ROWS = {
    "sync-300": Row("300 ms disk syncs", liveness, sync_ms=300),
    "sync-160": Row("160 ms disk syncs", liveness, sync_ms=160),
    "dns": Row("5 s DNS lookups", liveness, dns_s=5),
    "rtt-300": Row("RTT 300 ms", liveness, Link(300)),
    "rtt-80": Row("RTT 80 ms", liveness, Link(80)),
    "loss": Row("RTT 80 ± 20 ms, 1% loss", liveness, Link(80, jitter_ms=10, loss=0.01)),
    "holders": Row("RTT 300 ms, frozen leader", holders, Link(300)),
    "large-put": Row(
        "5 Mbit/s uplinks, RTT 30 ms", large_put, Link(30, mbit_per_s=5), sizes=(3,)
    ),
    "latency": Row("RTT 30 ms, 64 clients", latency, Link(30)),
    "killed": Row("loopback", leader_killed),
    "frozen": Row("loopback", leader_frozen),
}

# How many clusters to run at a time for each scenario. The scenarios themselves run one
# after another, and most of the clusters are just waiting.
CLUSTERS_AT_ONCE = {
    liveness: 12,
    holders: 4,
    large_put: 2,
    latency: 1,
    leader_killed: 2,
    leader_frozen: 4,
}
