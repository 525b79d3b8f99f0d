"""Time every recipe through each SDK and its rivals, at two sizes."""

from collections.abc import Iterator
from dataclasses import dataclass

from contenders import Load
from lab import Lab

RIVALS = ("etcd", "redis")


@dataclass(frozen=True)
class Recipe:
    title: str
    # What the sizes count.
    unit: str
    sizes: tuple[int, int]
    # The contenders that run it besides the five SDKs.
    others: tuple[str, ...] = ("etcd",)


RECIPES = {
    "lock": Recipe("Lock", "caller", (1, 16), ("asyncio", *RIVALS)),
    "contended": Recipe("Contended lock", "client", (2, 16), RIVALS),
    "rwlock": Recipe("Read-write lock", "client", (2, 16)),
    "semaphore": Recipe("Semaphore", "client", (1, 16), ()),
    "election": Recipe("Election", "client", (1, 16)),
    "barrier": Recipe("Barrier", "participant", (2, 16)),
    "counter": Recipe("Counter", "caller", (1, 16)),
    "group": Recipe("Group", "member", (10, 1000)),
    "send": Recipe("Queue send", "caller", (1, 16)),
    "queue": Recipe("Queue work", "worker", (1, 16)),
    "config": Recipe("Configuration", "item", (10, 2000)),
    "put": Recipe("Put", "caller", (1, 16)),
    "get": Recipe("Get", "caller", (1, 16)),
    "list": Recipe("List", "key", (100, 10_000)),
}


def load(recipe: str, size: int) -> Load:
    name = f"{recipe}-{size}"
    if RECIPES[recipe].unit in ("caller", "client"):
        return Load(recipe, name, callers=size)
    return Load(recipe, name, size=size, backlog=300 if recipe == "queue" else 0)


def measure(lab: Lab, recipe: str) -> Iterator[tuple[str, dict[str, float]]]:
    """Yield each contender's rate, along with the rivals' rates from the same rounds."""
    languages = lab.options.languages
    others = [
        other
        for other in RECIPES[recipe].others
        if other != "asyncio" or "python" in languages
    ]
    for size in RECIPES[recipe].sizes:
        trials = {
            each: lab.trial(each, load(recipe, size)) for each in languages + others
        }
        rates = {each: 1 / cost.elapsed for each, cost in lab.measure(trials).items()}
        rivals = {rival: rates[rival] for rival in RIVALS if rival in rates}
        for library, rate in rates.items():
            yield f"{size}/{library}", {"rate": rate, **rivals}
