"""Run Quorate and etcd with slow links, disks, and DNS.

The run fails if Quorate loses liveness.
"""

import argparse
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import report
from rows import CLUSTERS_AT_ONCE, ROWS
from trial import Trial

ROOT = Path(__file__).parents[2]
SERVERS = ["quorate", "etcd"]
SIZES = [3, 5]


def main():
    options = parse_options()
    trials = select_trials(options)
    if not trials:
        sys.exit("none of the selected rows support this number of members")
    if options.shell:
        sys.exit(trials[0].run(options.output).failure)

    commit = subprocess.check_output(ROOT / "bench/commit.sh", text=True).strip()
    origin = f"`{Path(options.quorate).parent.name}` at commit {commit}"
    load_average = os.getloadavg()[0]
    results = run_all(trials, options.output)
    section = report.render(results, origin, load_average)
    print(section)
    (options.output / "REPORT.md").write_text(section)
    if not (options.rows or options.servers or options.members) and options.scale >= 1:
        report.replace_section(ROOT / "bench/REPORT.md", section)
    failed = [t.name for t in results if t.failure and t.server == "quorate"]
    if failed:
        sys.exit(f"FAILED: {', '.join(failed)}. The logs are in {options.output}")


def parse_options():
    parser = argparse.ArgumentParser(prog="bench/wan/run.sh", description=__doc__)
    add = parser.add_argument
    add("quorate", type=program, help="the Quorate binary")
    add("--etcd", type=program, required=True, help="the etcd binary (set by run.sh)")
    add("--rows", nargs="+", choices=ROWS)
    add("--servers", nargs="+", choices=SERVERS)
    add("--members", nargs="+", type=int, choices=SIZES)
    add("--scale", type=float, default=1, help="scale durations and repetitions")
    add("--output", type=Path, default=ROOT / "target/wan", help="output directory")
    add("--shell", action="store_true", help="start one cluster and open a shell")
    options = parser.parse_args()
    if options.scale < 0.05:
        parser.error("--scale must be at least 0.05")
    return options


def program(path):
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return os.path.abspath(path)


def select_trials(options):
    return [
        Trial(name, size, server, vars(options)[server], options.scale, options.shell)
        for name, row in ROWS.items()
        if name in (options.rows or ROWS)
        for size in row.sizes
        if size in (options.members or SIZES)
        for server in SERVERS
        if server in (options.servers or SERVERS)
    ]


def run_all(trials, output):
    began = time.monotonic()

    def log(text):
        sys.stderr.write(f"{time.monotonic() - began:4.0f} s  {text}\n")

    def run(trial):
        log(f"starting {trial.name} ({trials.index(trial) + 1} of {len(trials)})")
        result = trial.run(output)
        figures = [f"{k} = {report.number(v)}" for k, v in result.figures.items()]
        verdict = f"FAILED: {result.failure}" if result.failure else "ok"
        log(f"{trial.name} {'; '.join([verdict, *figures])}")
        return result

    results = []
    for scenario, count in CLUSTERS_AT_ONCE.items():
        stage = [trial for trial in trials if ROWS[trial.row].scenario is scenario]
        with ThreadPoolExecutor(count) as pool:
            results += pool.map(run, stage)
    return results


if __name__ == "__main__":
    main()
