"""Compare how soon a large barrier opens with the Go SDK and with etcd's client."""

import argparse
import subprocess
import tempfile
from pathlib import Path
from statistics import median

from quorate_harness import Cluster
from tables import row, table

PARTIES = Path(__file__).resolve().parent / "fleet/barrier/barrier"
TIMEOUT_SECONDS = 300
TITLE = "ms from the last arrival until 1,000 parties have entered"


def trial(server, options):
    program = getattr(options, server).resolve()
    with (
        tempfile.TemporaryDirectory(dir=options.data_root) as folder,
        Cluster(program, Path(folder), 3) as cluster,
    ):
        cluster.start()
        command = [PARTIES, server, "1000"]
        env = cluster.environment()
        return float(subprocess.check_output(command, env=env, timeout=TIMEOUT_SECONDS))


def describe(samples):
    return f"{median(samples):.0f} ({min(samples):.0f} to {max(samples):.0f})"


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("quorate", type=Path, help="the path of the program")
    parser.add_argument("--etcd", type=Path, required=True)
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--data-root", default="/var/tmp", help="on a real disk")
    return parser.parse_args()


def main():
    options = parse_options()
    table("Barriers", "measure", "Quorate", "etcd", "Quorate ÷ etcd")
    ours, theirs = [], []
    for _ in range(options.trials):
        ours.append(trial("quorate", options))
        theirs.append(trial("etcd", options))
    ratio = median(ours) / median(theirs)
    row(TITLE, describe(ours), describe(theirs), f"{ratio:.2f}")


if __name__ == "__main__":
    main()
