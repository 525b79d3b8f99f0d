"""Run fleets of clients through failures, and add the results to REPORT.md."""

import argparse
import json
import signal
import subprocess
import sys
from pathlib import Path
from statistics import median

import fleet_report
import fleet_trial
from fleet_cluster import ROOT
from fleet_rows import ROWS
from results import describe_origin, store

SERVERS = ["quorate", "etcd"]
DEFAULT_ROWS = ["default", "short", "outage", "proxy", "wan"]


def main():
    options = parse_options()
    # Make sure the servers are cleaned up on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    failed = []
    for row in options.rows:
        measure = {"wan": run_wan, "memory": read_memory}.get(row, run_series)
        origin = describe_origin(
            options.build or options.program.parent.name, options.etcd
        )
        for name, result in measure(row, options):
            store(options.output, {name: {"row": row, "origin": origin, **result}})
            if result["failure"] and result["server"] == "quorate":
                failed.append(name)
    print(fleet_report.summary(store(options.output, {})))
    print(f"The details are in {options.output / 'REPORT.md'}")
    # Missing a target is normally just a result to report, but the small fleets in a
    # --quick run must pass.
    if options.quick and failed:
        sys.exit(f"FAILED: {', '.join(failed)}")


def run_series(name, options):
    row = ROWS[name].quick() if options.quick else ROWS[name]
    for server in row.servers:
        if server not in options.servers:
            continue
        for size in sorted(options.sizes or row.sizes):
            trial = f"{name}-{size}-{server}"
            result = fleet_trial.run(trial, row, server, size, options)
            yield trial, {"server": server, "size": size, "ttl": row.ttl, **result}
            if result["failure"]:
                break


def run_wan(_, options):
    output = options.logs / "wan"
    command = [ROOT / "bench/wan/run.sh", options.program, "--rows", "holders"]
    command += ["--output", output, "--servers", *options.servers]
    if options.quick:
        command += ["--scale=0.1", "--members=3"]
    for stale in output.glob("*/result.json"):
        stale.unlink()
    # That script fails if a lock is lost, but for us that's just a result to report.
    subprocess.run(command, check=False, stdout=subprocess.DEVNULL)
    files = sorted(output.glob("*/result.json"))
    if not files:
        sys.exit("bench/wan/run.sh has left no result")
    for file in files:
        trial = json.loads(file.read_text())
        result = {key: trial[key] for key in ("server", "size", "figures", "failure")}
        yield f"wan-{trial['size']}-{trial['server']}", result


def read_memory(_, options):
    """Copy the put-64 medians from a `make bench` run."""
    results = json.loads(options.bench_results.read_text())
    scenario = next(s for s in results["scenarios"] if s["name"] == "put-64")
    for entry in scenario["servers"]:
        if entry["server"] not in SERVERS:
            continue
        rounds = [each["measured"]["figures"] for each in entry["rounds"]]
        if "heap" not in rounds[0]:
            sys.exit(f"{options.bench_results} has no heap: run put-64 again")
        kib = {name: median(each[name] for each in rounds) for name in ("heap", "rss")}
        result = {"server": entry["server"], "build": results["build"], "kib": kib}
        yield f"memory-{entry['server']}", {**result, "failure": None}


def parse_options():
    parser = argparse.ArgumentParser(prog="bench/sdk/fleet.sh", description=__doc__)
    add = parser.add_argument
    add("program", type=existing_path, help="the path of quorate")
    add("--etcd", required=True, help="fleet.sh passes the newest release")
    add(
        "--rows",
        nargs="*",
        choices=[*ROWS, "wan", "memory"],
        default=None,
        help=f"default: {' '.join(DEFAULT_ROWS)}; with none, only builds and reports",
    )
    add("--servers", nargs="+", choices=SERVERS, default=SERVERS)
    add("--sizes", nargs="+", type=int, help="replaces the sizes of the rows")
    add("--quick", action="store_true", help="only shows that it works")
    add("--profile", action="store_true", help="CPU profiles of the Go clients")
    add("--build", help="its name in the report; default: the program's folder")
    add("--bench-results", type=existing_path, default=ROOT / "bench/results.json")
    add("--output", type=Path, help="for REPORT.md and results.json")
    add("--logs", type=Path, default=ROOT / "target/fleet", help="also for profiles")
    add("--data-root", type=existing_path, default="/var/tmp", help="on a real disk")
    options = parser.parse_args()
    if options.rows is None:
        options.rows = DEFAULT_ROWS
    options.logs = options.logs.resolve()
    if not options.output:
        options.output = options.logs / "quick" if options.quick else ROOT / "bench/sdk"
    return options


def existing_path(text):
    if not Path(text).exists():
        raise argparse.ArgumentTypeError(f"{text} does not exist")
    return Path(text).resolve()


if __name__ == "__main__":
    main()
