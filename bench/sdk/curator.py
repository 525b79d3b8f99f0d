"""Compare the Java SDK with Curator, each on a three-server cluster.

The output is a JSON object with each round's lock cycles per second, keyed by scenario
and server.
"""

import argparse
import json
import math
import signal
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path

import clusters
from contenders import Contender, Load

# The warm-up time in seconds for each thread count. The ZooKeeper servers need a long
# warm-up for their JIT compiler.
WARM_UP = {16: 40, 1: 4}


@contextmanager
def start(cluster, folder):
    with (
        cluster as (command, variables),
        Contender(command, cwd=folder, env=variables) as contender,
    ):
        yield contender


def measure(contenders, threads, options):
    load = Load("lock", "own", callers=threads)
    for contender in contenders.values():
        for _ in range(math.ceil(WARM_UP[threads] / options.seconds)):
            contender.rate(load, options.seconds)
    rates = {server: [] for server in contenders}
    for _ in range(options.rounds):
        for server, contender in contenders.items():
            rates[server].append(contender.rate(load, options.seconds))
    return rates


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the Quorate binary")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=5, help="length of a round")
    parser.add_argument(
        "--data-root", type=Path, default="/var/tmp", help="must be on a real disk"
    )
    return parser.parse_args()


def main():
    options = parse_options()
    # Make sure the servers are cleaned up on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as stack:
        directory = tempfile.TemporaryDirectory(dir=options.data_root.resolve())
        folder = Path(stack.enter_context(directory))
        zookeeper = clusters.zookeeper(folder)
        quorate = clusters.quorate(options.program.resolve(), folder)
        contenders = {
            "zookeeper": stack.enter_context(start(zookeeper, folder)),
            "quorate": stack.enter_context(start(quorate, folder)),
        }
        rates = {
            f"java-lock-{threads}": measure(contenders, threads, options)
            for threads in WARM_UP
        }
    print(json.dumps(rates))


if __name__ == "__main__":
    main()
