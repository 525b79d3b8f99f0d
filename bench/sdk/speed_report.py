"""Generate the sections of REPORT.md that have the results of compare.py."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from features import FEATURES, GROWTH
from tables import markdown
from targets import TARGETS
from workloads import RECIPES

# Each result is keyed by "speed/ROW/…".
type Results = dict[str, dict[str, Any]]
type Lines = Iterator[list[str]]

ABSENT = "–"
SDKS = {
    "go": "Go",
    "rust": "Rust",
    "java": "Java",
    "typescript": "TypeScript",
    "python": "Python",
    "asyncio": "Python asyncio",
}
RIVALS = {"etcd": "etcd's Go client", "redis": "redis-py"}
CONTENDERS = SDKS | RIVALS

METHOD = """\
`bench/sdk/run.sh` writes these sections. Clients and servers share one machine, without TLS or
authentication, and every server syncs to disk before it responds. There's one member unless a row
says otherwise, and clients connect to the leader. After a warm-up, the things being compared take
turns, and each figure is the median of its rounds. Ratios come from the same rounds. The rounds are
short, so treat a difference of less than a fifth as a tie.
"""
ABOUT_TARGETS = """\
A subscriber loads each release of 2,000 items, either untyped or into 200 string fields, and its
CPU time includes publishing that release. The model is flat in Python and TypeScript, and has ten
sections elsewhere. Queue workers drain 30 messages each through a proxy that delays their traffic,
and the time includes starting and stopping them. A publish changes one item or one flag, with no
subscribers. The CLI's time covers the whole process.
"""
ABOUT_RECIPES = """\
The figures are operations per second, with 64-byte values. Callers are threads, goroutines, or
tasks that share one client, while clients each have their own session and connections.

| Recipe | One operation | With etcd |
| --- | --- | --- |
| Lock | Acquire and release the caller's own lock | `concurrency.Mutex` |
| Contended lock | Acquire and release a lock that all the clients want | `concurrency.Mutex` |
| Read-write lock | The same, with one client writing and the rest reading | `recipe.RWMutex` |
| Semaphore | Acquire and release one of four permits | – |
| Election | Campaign and resign | `concurrency.Election` |
| Barrier | All participants pass two rounds of a new barrier | `recipe.DoubleBarrier` |
| Counter | Add one to a shared counter | `concurrency.NewSTM` |
| Group | Join, list the members, and leave | A leased key under a prefix |
| Queue send | Send a message | `recipe.Queue` |
| Queue work | Handle and acknowledge a message from a backlog of 300 | `recipe.Queue` |
| Configuration | Change one item and wait until a subscriber has it | A put and a prefix watch |
| Put, get | Write or read the caller's own key | `Put`, `Get` |
| List | Read every key under a prefix | One `Get` |

The rivals don't always do the same job. etcd's queue deletes a message without waiting for an
acknowledgment, and its watch sends one key where we send the whole release. Redis's waiters poll
every 100 ms, so a contended lock mostly stays with one client, and each round also includes the
wait for the others to finish.
"""
ABOUT_LOSSES = """\
These SDKs were slower than a rival, and each figure is the SDK's rate divided by the rival's. Only
Go against etcd's client and Python against redis-py compare like languages.
"""
ABOUT_FEATURES = f"""\
One caller uses the HTTP API or the CLI, at a usual size and at {GROWTH} times that. The elapsed
time includes the caller's own work. Each group member has a 64-byte value and its own stream.
"""


def render(results: Results) -> str:
    targets = ["Measure", "Case", "Measured", "Against", "Ratio", "Target", "Verdict"]
    features = ["Operation", "Sizes", "Elapsed", "Server CPU", "Growth in CPU"]
    return "\n".join(
        [
            "# Speed through the SDKs\n",
            METHOD,
            _origins(results),
            "## Speed targets\n",
            markdown(targets, _targets(results)),
            ABOUT_TARGETS,
            "## Recipes\n",
            markdown(["Recipe", *CONTENDERS.values()], _recipes(results)),
            ABOUT_RECIPES,
            "## Comparisons that we lose\n",
            ABOUT_LOSSES,
            markdown(["Recipe", "Rival", "Slower SDKs"], _losses(results)),
            "## Other features\n",
            ABOUT_FEATURES,
            markdown(features, _features(results)),
        ]
    )


def _origins(results: Results) -> str:
    rows: dict[str, dict[str, None]] = defaultdict(dict)
    for key, result in results.items():
        rows[result["origin"]][key.split("/")[1]] = None
    return "".join(
        f"- {origin}" + (f" Rows: {', '.join(names)}.\n" if len(rows) > 1 else "\n")
        for origin, names in rows.items()
    )


def _targets(results: Results) -> Lines:
    for name, target in TARGETS.items():
        for variant, limit in target.limits.items():
            if result := results.get(f"speed/{name}/{variant}"):
                pair = result["measured"], result["reference"]
                ratio = pair[0] / pair[1]
                is_reached = ratio >= limit if target.is_rate else ratio <= limit
                yield [
                    target.title.format(baseline=result.get("baseline")),
                    SDKS.get(variant, variant),
                    *(f"{_number(n)}/s" if target.is_rate else _ms(n) for n in pair),
                    f"{ratio:.2f}",
                    f"{'≥' if target.is_rate else '≤'} {limit}",
                    "reached" if is_reached else "**missed**",
                ]


def _cases(results: Results) -> Iterator[tuple[str, Results]]:
    """Yield the title of each recipe at each size, and its results by contender."""
    for name, recipe in RECIPES.items():
        for size in recipe.sizes:
            keys = {each: f"speed/{name}/{size}/{each}" for each in CONTENDERS}
            if found := {each: results[k] for each, k in keys.items() if k in results}:
                unit = recipe.unit + "s" * (size > 1)
                yield f"{recipe.title}, {size:,} {unit}", found


def _recipes(results: Results) -> Lines:
    for title, found in _cases(results):
        rates = {each: _number(result["rate"]) for each, result in found.items()}
        yield [title, *(rates.get(each, ABSENT) for each in CONTENDERS)]


def _losses(results: Results) -> Lines:
    for title, found in _cases(results):
        for rival, rival_title in RIVALS.items():
            slower = [
                f"{SDKS[sdk]} {result['rate'] / result[rival]:.2f}"
                for sdk, result in found.items()
                if sdk in SDKS and result["rate"] < result.get(rival, 0)
            ]
            if slower:
                yield [title, rival_title, ", ".join(slower)]


def _features(results: Results) -> Lines:
    for name, feature in FEATURES.items():
        sizes = feature.size, GROWTH * feature.size
        usual, large = (results.get(f"speed/{name}/{size}") for size in sizes)
        if usual and large:
            yield [
                feature.title,
                f"{sizes[0]:,} → {sizes[1]:,} {feature.unit}",
                *(f"{_ms(usual[f])} → {_ms(large[f])}" for f in ("elapsed", "cpu")),
                f"{large['cpu'] / usual['cpu']:.1f}×",
            ]


def _ms(seconds: float) -> str:
    return f"{_number(seconds * 1000)} ms"


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
