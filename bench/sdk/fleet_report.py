"""Generate the fleet sections of REPORT.md from the results, keyed by trial name."""

from collections import defaultdict

from fleet_rows import DEFAULT_TTL, RECOVERY_TARGET, ROWS
from tables import markdown

INTRODUCTION = """\
`bench/sdk/fleet.sh` writes the targets and phases, and [README.md](README.md#fleets-in-a-failover) has the method.
Each figure is a single trial, in which the members and all clients shared one machine.
"""
ABOUT_PHASES = """\
The CPU columns are in % of one core. A fault's phase includes the member's return and the wait after it.
A trial ends soon after its first lost lock.
"""
ABSENT = "–"
NOT_RUN = "not run"
# The highest acceptable ratios of our usage to etcd's.
IDLE_CPU_TARGET = 1
IDLE_MEMORY_TARGET = 0.5
MEMORY_TARGETS = {"heap": 1, "rss": 1.25}
# The measure and the target for each fleet row.
SERIES = {
    "default": (
        "{size:,} clients, default TTL",
        f"no lock lost; all follow again within {RECOVERY_TARGET} s",
    ),
    "short": ("{size:,} clients, TTL of 10 s", "no lock lost"),
    "outage": (
        "{size:,} clients after all members were frozen for 60 s",
        f"all hold a lock again within {RECOVERY_TARGET} s",
    ),
    "proxy": (
        "{size:,} clients each of Python, TypeScript and Java, behind HAProxy",
        "no lock lost",
    ),
}
PHASE_COLUMNS = {
    "seconds": "seconds",
    "lost": "lost locks",
    "exit_s": "leader's exit, s",
    "all_follow_s": "all follow, s",
    "all_hold_s": "all hold, s",
    "elections": "elections",
    "moves": "moves",
    "new_connections": "new connections",
    "open_files": "most open files of a member",
}


def render(results):
    return "\n".join(
        [
            "# Failovers and crashes\n",
            INTRODUCTION,
            _origins(results),
            "## Targets\n",
            summary(results),
            _limits(results),
            "## Phases\n",
            ABOUT_PHASES,
            _phases(results),
        ]
    )


def summary(results):
    lines = [
        *_series(results, "default"),
        *_series(results, "short"),
        *_idle(results),
        *_series(results, "outage"),
        *_series(results, "proxy"),
        *_wan(results),
        *_memory(results),
    ]
    return markdown(["measure", "target", "Quorate", "etcd", "verdict"], lines)


def _origins(results):
    """List where the results came from, as they can span several commits and
    machines.
    """
    groups = defaultdict(dict)
    for name, result in results.items():
        if result["row"] not in ("memory", "crashes"):
            text = "{date}: `{build}` build, etcd {etcd}, on {machine}.".format(
                **result["origin"]
            )
            groups[text][name] = result["origin"]["load_average"]
    return "".join(
        f"- {text} The load average before a row was at most {max(loads.values())}."
        + (f" Trials: {', '.join(loads)}.\n" if len(groups) > 1 else "\n")
        for text, loads in groups.items()
    )


def _series(results, row):
    measure, target = SERIES[row]
    sizes = {result["size"] for result in results.values() if result["row"] == row}
    failed_sizes = [
        size
        for size in sizes
        if results.get(f"{row}-{size}-quorate", {}).get("failure")
    ]
    for size in sorted(sizes.union(ROWS[row].sizes)):
        ours, theirs = _pair(results, f"{row}-{size}")
        verdict = _verdict(not ours["failure"]) if ours else NOT_RUN
        if not ours and any(failed < size for failed in failed_sizes):
            verdict = f"{_verdict(False)} at a smaller size"
        etcd = _outcome(theirs) if "etcd" in ROWS[row].servers else ABSENT
        yield measure.format(size=size), target, _outcome(ours), etcd, verdict


def _outcome(trial):
    if not trial:
        return NOT_RUN
    if trial["failure"]:
        return trial["failure"]
    phases = trial["phases"]
    if "outage" in phases:
        return f"all hold after {phases['outage']['all_hold_s']} s"
    times = [
        f"{phases[fault]['all_follow_s']} s ({fault})"
        if "all_follow_s" in phases[fault]
        else f"over {RECOVERY_TARGET} s ({fault})"
        for fault in phases
        if fault not in ("start", "idle")
    ]
    return f"no lock lost; all follow after {', '.join(times)}"


def _idle(results):
    costs = defaultdict(dict)
    # The `idle` row repeats this measurement, so we sort it last to let it override the
    # others.
    for trial in sorted(results.values(), key=lambda trial: trial["row"] == "idle"):
        phase = trial.get("phases", {}).get("idle", {})
        if "members_bytes" in phase and not phase["lost"]:
            size = trial["size"]
            cost = (
                phase["members_cpu"] * 1e6 / size,
                phase["members_bytes"] / 1e3 / size,
            )
            costs[trial["ttl"], size][trial["server"]] = cost
    if not costs:
        yield "an idle client", "CPU ≤ etcd's; memory ≤ half", *[NOT_RUN] * 3
    for ttl, size in sorted(costs, key=lambda key: (-key[0], key[1])):
        ours, theirs = map(costs[ttl, size].get, ("quorate", "etcd"))
        fleet = f"one of {size:,} idle clients"
        if ttl != DEFAULT_TTL:
            fleet += f", TTL of {ttl} s"
        for index, (what, unit, target) in enumerate(
            [("CPU", "µs a second", IDLE_CPU_TARGET), ("RSS", "KB", IDLE_MEMORY_TARGET)]
        ):
            pair = [cost and cost[index] for cost in (ours, theirs)]
            yield _ratio(f"{fleet}: the members' {what}", target, *pair, unit)


def _wan(results):
    def outcome(trial):
        return (trial["failure"] or "no lock lost") if trial else NOT_RUN

    for members in (3, 5):
        ours, theirs = _pair(results, f"wan-{members}")
        measure = f"holders, {members} members with RTT 300 ms, and a frozen leader"
        verdict = _verdict(not ours["failure"]) if ours else NOT_RUN
        yield measure, "no lock lost", outcome(ours), outcome(theirs), verdict


def _memory(results):
    trials = _pair(results, "memory")
    build = f", `{trials[0]['build']}` build" if trials[0] else ""
    for figure, name in ("heap", "heap"), ("rss", "RSS"):
        pair = [trial and trial["kib"][figure] / 1024 for trial in trials]
        measure = f"the members' {name} under [`put-64`](../README.md){build}"
        yield _ratio(measure, MEMORY_TARGETS[figure], *pair, "MiB")


def _ratio(measure, target, ours, theirs, unit):
    cells = [NOT_RUN if n is None else f"{n:.0f} {unit}" for n in (ours, theirs)]
    verdict = ABSENT
    if ours is not None and theirs:
        verdict = f"{_verdict(ours / theirs <= target)}: {ours / theirs:.2f}"
    return measure, f"≤ {target} × etcd's", *cells, verdict


def _limits(results):
    return "".join(
        f"- In the phase `{phase}` of `{name}`, {limit}.\n"
        for name, trial in results.items()
        for phase, figures in trial.get("phases", {}).items()
        for limit in figures["limits"]
    )


def _phases(results):
    lines = []
    for name, trial in results.items():
        for phase, figures in trial.get("phases", {}).items():
            cells = {key: figures.get(key, ABSENT) for key in PHASE_COLUMNS}
            if trial["server"] == "etcd":
                # The etcd client connects to every member and doesn't log failovers.
                cells["moves"] = ABSENT
            cpu = [
                f"{100 * figures[key]:.0f}" for key in ("members_cpu", "clients_cpu")
            ]
            lines.append([name, phase, *cells.values(), *cpu])
    columns = [*PHASE_COLUMNS.values(), "members' CPU", "clients' CPU"]
    return markdown(["trial", "phase", *columns], lines)


def _pair(results, prefix):
    return [results.get(f"{prefix}-{server}") for server in ("quorate", "etcd")]


def _verdict(is_reached):
    return "reached" if is_reached else "**missed**"
