"""Measure the ratios that we've set targets for."""

import subprocess
import uuid
from argparse import Namespace
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import data
import workloads
from contenders import LANGUAGES, Load
from lab import Lab
from sampling import Trial

# A measurement and what it's compared with: seconds, or else operations per second.
type Pair = tuple[float, float]

DISTANCE_MS = 10


@dataclass(frozen=True)
class Target:
    title: str
    # Takes a lab and one of the variants.
    compare: Callable[[Lab, str], Pair]
    # The limit on the ratio, for each variant. Most variants are languages.
    limits: dict[str, float]
    # A rate has to be at least its limit, and a time at most.
    is_rate: bool = False
    members: int = 1
    distance_ms: int = 0


def typed(lab: Lab, language: str) -> Pair:
    loads = {kind: Load(kind, kind, size=2000) for kind in ("typed", "config")}
    costs = lab.measure({kind: lab.trial(language, loads[kind]) for kind in loads})
    return costs["typed"].cpu, costs["config"].cpu


def workers(lab: Lab, language: str) -> Pair:
    loads = {n: Load("queue", f"far-{n}", size=n, backlog=30 * n) for n in (16, 1)}
    costs = lab.measure({n: lab.trial(language, loads[n]) for n in loads})
    return 1 / costs[16].elapsed, 1 / costs[1].elapsed


def publish(lab: Lab, kind: str) -> Pair:
    member = lab.leader("quorate")

    def trial(name: str, content: object, change: Callable[[str], object]) -> Trial:
        data.publish(member, name, content)
        return lab.server_trial(
            lambda: data.publish(member, name, change(uuid.uuid4().hex))
        )

    def item(text: str) -> object:
        return {"part0.item0": text}

    def flag(text: str) -> object:
        return {"flag0": data.FLAG | {"metadata": {"change": text}}}

    content, change = (data.flags, flag) if kind == "flags" else (data.items, item)
    costs = lab.measure(
        {
            "large": trial(f"{kind}/large", content(2000), change),
            "small": trial(f"{kind}/small", data.items(10), item),
        }
    )
    return costs["large"].cpu, costs["small"].cpu


def go_and_etcd(lab: Lab, load: Load) -> Pair:
    costs = lab.measure({each: lab.trial(each, load) for each in ("go", "etcd")}, 3)
    return costs["go"].elapsed, costs["etcd"].elapsed


def listing(lab: Lab, _language: str) -> Pair:
    return go_and_etcd(lab, workloads.load("list", 10_000))


def throughput(lab: Lab, recipe: str) -> Pair:
    ours, theirs = go_and_etcd(lab, workloads.load(recipe, 16))
    return 1 / ours, 1 / theirs


def client_cpu(lab: Lab, language: str) -> Pair:
    load, old = workloads.load("lock", 16), f"old-{language}"
    costs = lab.measure({each: lab.trial(each, load) for each in (language, old)}, 3)
    return costs[language].cpu, costs[old].cpu


def cli(lab: Lab, _variant: str) -> Pair:
    def trial(server: str, program: Path) -> Trial:
        member, env = lab.leader(server), lab.cluster(server).env
        data.put_keys(member, "cli", 1)
        command = [str(program), f"--endpoints={member.url}", "get", "cli/0"]
        get = partial(subprocess.check_output, command, env=env)
        return lab.server_trial(get, server)

    programs = {"quorate": lab.options.program, "etcd": lab.options.etcdctl}
    costs = lab.measure({each: trial(each, programs[each]) for each in programs}, 2)
    return costs["quorate"].elapsed, costs["etcd"].elapsed


TARGETS = {
    "typed": Target(
        "Client CPU to load a typed model, against untyped",
        typed,
        dict.fromkeys(LANGUAGES, 6),
    ),
    "workers": Target(
        f"16 queue workers against one, {DISTANCE_MS} ms away",
        workers,
        dict.fromkeys(LANGUAGES, 5),
        is_rate=True,
        distance_ms=DISTANCE_MS,
    ),
    "publish": Target(
        "Server CPU to change one of 2,000, against one of 10 items",
        publish,
        {"items": 5, "flags": 10},
    ),
    "listing": Target("Listing 10,000 keys, against etcd's client", listing, {"go": 2}),
    "throughput": Target(
        "16 goroutines and three members, against etcd's client",
        throughput,
        {"lock": 2, "put": 2, "get": 2},
        is_rate=True,
        members=3,
    ),
    "client-cpu": Target(
        "Client CPU per lock cycle with 16 callers, against {baseline}",
        client_cpu,
        {"python": 0.67, "typescript": 0.67},
    ),
    "cli": Target("The CLI's time, against etcdctl's", cli, {"get": 1}),
}


def measure(options: Namespace, name: str) -> Iterator[tuple[str, dict[str, float]]]:
    target = TARGETS[name]
    with Lab(options, target.members, target.distance_ms) as lab:
        for variant in target.limits:
            if variant in options.languages or variant not in LANGUAGES:
                measured, reference = target.compare(lab, variant)
                yield variant, {"measured": measured, "reference": reference}
