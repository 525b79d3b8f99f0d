"""Measure the resource usage of a trial's processes, using /proc and their logs."""

import os
import re
import resource
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

OPEN_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
# Matches the message that the SDKs log on a failover.
MOVE = re.compile("[Ff]ailing over to")
# Log messages that show we hit one of the machine's limits, each with an explanation.
LIMITS = {
    "connection limit reached": (
        "a member reached its limit of connections, "
        f"which follows from this machine's limit of {OPEN_FILES:,} open files"
    ),
    "limit connections exceeded": "a member had no connections left for streams",
    "too many open files": f"a process reached the limit of {OPEN_FILES:,} open files",
    "cannot assign requested address": "the clients ran out of ephemeral ports",
}


class Meter:
    """Measures a trial's phases, one after another."""

    def __init__(self, cluster, fleet, logs):
        self._cluster = cluster
        self._fleet = fleet
        self._logs = logs
        self._offsets = Counter()
        # We keep a process's CPU ticks even after it exits.
        self._ticks = {"members": {}, "clients": {}}
        self._open_files = 0
        self._totals = self._read_totals()

    def sample(self):
        """Sample the processes. Call this often, since /proc forgets a process when it
        exits.
        """
        members = [member.process for member in self._cluster.members]
        for group, children in ("members", members), ("clients", self._fleet.processes):
            for child in children:
                with suppress(OSError):
                    fields = _stat(child)
                    self._ticks[group][child.pid] = int(fields[11]) + int(fields[12])
        for child in members:
            with suppress(OSError):
                # This is the number of open files on Linux 6.2 and later, and 0 on
                # older kernels.
                count = os.stat(f"/proc/{child.pid}/fd").st_size
                self._open_files = max(self._open_files, count)

    def resident_bytes(self):
        pages = sum(int(_stat(member.process)[21]) for member in self._cluster.members)
        return pages * os.sysconf("SC_PAGE_SIZE")

    def finish_phase(self):
        """Return the measurements since the previous call, with CPU usage in cores."""
        before, self._totals = self._totals, self._read_totals()
        used = {name: total - before[name] for name, total in self._totals.items()}
        text = self._read_new_logs()
        lowercase = text.lower()
        figures = {
            "seconds": round(used["seconds"], 1),
            "members_cpu": round(used["members"] / used["seconds"], 4),
            "clients_cpu": round(used["clients"] / used["seconds"], 4),
            "new_connections": used["connections"],
            "moves": len(MOVE.findall(text)),
            "open_files": self._open_files,
            "limits": [why for message, why in LIMITS.items() if message in lowercase],
        }
        self._open_files = 0
        return figures

    def _read_totals(self):
        self.sample()
        lines = Path("/proc/net/snmp").read_text().splitlines()
        names, values = (line.split() for line in lines if line.startswith("Tcp:"))
        return {
            "seconds": time.monotonic(),
            "connections": int(values[names.index("PassiveOpens")]),
            **{
                group: sum(ticks.values()) / os.sysconf("SC_CLK_TCK")
                for group, ticks in self._ticks.items()
            },
        }

    def _read_new_logs(self):
        parts = []
        for path in self._logs.glob("*.log"):
            with path.open("rb") as log:
                log.seek(self._offsets[path])
                parts.append(log.read().decode(errors="replace"))
                self._offsets[path] = log.tell()
        return "".join(parts)


def _stat(child):
    """Return the fields that follow the command name. See proc_pid_stat(5)."""
    return Path(f"/proc/{child.pid}/stat").read_text().rpartition(")")[2].split()
