"""Time the SDKs, the CLI, and their rivals, and add the results to REPORT.md."""

import argparse
import re
import signal
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import features
import speed_report
import targets
import workloads
from contenders import LANGUAGES, SDK
from lab import Lab
from results import ROOT, describe_origin, store
from servers import HERE

ROWS = [*targets.TARGETS, *workloads.RECIPES, *features.FEATURES]
RELEASE = (ROOT / "tests/upgrade/baseline").read_text().strip()
ORIGIN = (
    "{date}: `{build}` build, etcd {etcd}, Redis {redis}, on {machine}. {rounds} of "
    "{seconds} s or longer. The load average beforehand was {load_average}."
)


def main() -> None:
    options = parse_options()
    # Make sure the servers are cleaned up on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if "client-cpu" in options.rows:
        export_baseline(options.baseline, options.baseline_sdks)
    origin = describe(options)
    results: dict[str, Any] = {}

    def record(row: str, cells: Iterable[tuple[str, dict[str, float]]]) -> None:
        print(f"Measuring {row}", file=sys.stderr)
        labels = {"row": "speed", "origin": origin}
        if row == "client-cpu":
            is_release = options.baseline == RELEASE
            labels["baseline"] = "release 0.1" if is_release else "earlier SDKs"
        new = {
            f"speed/{row}/{key}": labels
            | {k: float(f"{v:.4g}") for k, v in cell.items()}
            for key, cell in cells
        }
        store(options.output, new)
        results.update(new)

    # The recipes share their servers and contenders, so that these only warm up once.
    with Lab(options) as lab:
        for row in filter(options.rows.__contains__, workloads.RECIPES):
            record(row, workloads.measure(lab, row))
    for row in options.rows:
        if row in targets.TARGETS:
            record(row, targets.measure(options, row))
        elif row in features.FEATURES:
            record(row, features.measure(options, row))
    print(speed_report.render(results))


def export_baseline(commit: str, sdks: Path) -> None:
    """Extract a commit's Python and TypeScript SDKs, and build the latter."""
    if (sdks / "built").exists():
        return
    sdks.mkdir(parents=True, exist_ok=True)
    git = ["git", "archive", f"{commit}:sdk", "python/src", "typescript"]
    archive = subprocess.check_output(git, cwd=ROOT)
    subprocess.run(["tar", "-x"], cwd=sdks, input=archive, check=True)
    modules = sdks / "typescript/node_modules"
    modules.unlink(missing_ok=True)
    modules.symlink_to(SDK / "typescript/node_modules")
    build = ["npm", "run", "--silent", "build"]
    subprocess.run(build, cwd=modules.parent, stdout=sys.stderr, check=True)
    (sdks / "built").touch()


def describe(options: argparse.Namespace) -> str:
    redis = subprocess.check_output(["redis-server", "--version"], text=True)
    return ORIGIN.format(
        **describe_origin(options.build or options.program.parent.name, options.etcd),
        redis=re.findall(r"v=(\S+)", redis)[0],
        rounds=f"{options.rounds} round" + "s" * (options.rounds > 1),
        seconds=options.seconds,
    )


def parse_options() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(prog="bench/sdk/run.sh", description=__doc__)
    add = parser.add_argument
    add("program", type=path, help="the path of quorate")
    add("--etcd", required=True, help="run.sh passes the newest release")
    add("--etcdctl", type=path, required=True, help="run.sh passes the newest release")
    add(
        "--rust-contender", type=path, help="default: examples/contender by the program"
    )
    add(
        "--rows",
        nargs="+",
        choices=ROWS,
        default=ROWS,
        metavar="ROW",
        help="%(choices)s",
    )
    add("--languages", nargs="+", choices=LANGUAGES, default=list(LANGUAGES))
    add("--baseline", default=RELEASE, help="the commit for client-cpu; default: 0.1")
    add("--rounds", type=int, help="default: 3")
    add("--seconds", type=float, help="of each sample; default: 0.5")
    add("--build", help="its name in the report; default: the program's folder")
    add("--output", type=path, help="for REPORT.md and results.json")
    add("--data-root", type=path, default="/var/tmp", help="on a real disk")
    add("--quick", action="store_true", help="only show that it works")
    options = parser.parse_args()

    scratch = ROOT / "target/bench-sdk"
    defaults = {
        "rounds": 1 if options.quick else 3,
        "seconds": 0.02 if options.quick else 0.5,
        "output": scratch if options.quick else HERE,
        "rust_contender": options.program.parent / "examples/contender",
    }
    for name, default in defaults.items():
        if getattr(options, name) is None:
            setattr(options, name, default)
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")
    if "rust" in options.languages and not options.rust_contender.exists():
        parser.error(
            f"{options.rust_contender} doesn't exist. Build it as README.md describes, "
            "pass --rust-contender, or leave rust out of --languages"
        )
    commit = ""
    if "client-cpu" in options.rows:
        git = ["git", "rev-parse", "--verify", f"{options.baseline}^{{commit}}"]
        found = subprocess.run(
            git, cwd=ROOT, capture_output=True, text=True, check=False
        )
        if found.returncode:
            parser.error(f"--baseline: this clone has no commit {options.baseline}")
        commit = options.baseline = found.stdout.strip()
    options.baseline_sdks = scratch / commit
    return options


if __name__ == "__main__":
    main()
