"""Start servers and contenders when a benchmark first needs them."""

import os
import sys
import tempfile
from argparse import Namespace
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

import data
import servers
from contenders import Contender, Load, programs
from quorate_harness import Cluster, Member, reserve_port
from quorate_harness.cluster import without_settings
from sampling import Cost, Trial, alternate, repeating


class Lab(ExitStack):
    """One set of servers and their contenders, which all stop when the block ends.

    With `distance_ms`, the contenders reach Quorate through a proxy that adds that much
    to each round trip.
    """

    def __init__(
        self, options: Namespace, members: int = 1, distance_ms: int = 0
    ) -> None:
        super().__init__()
        self.options = options
        self._members, self._distance_ms = members, distance_ms
        self._programs = programs(options.rust_contender, options.baseline_sdks)
        directory = tempfile.TemporaryDirectory(dir=options.data_root.resolve())
        self.folder = Path(self.enter_context(directory))
        self.cluster = cache(self._start_cluster)
        self.leader = cache(self._find_leader)
        self._address = cache(self._open_address)
        self._contender = cache(self._start_contender)
        self._seed = cache(self._store_data)

    def measure[K](self, trials: Mapping[K, Trial], length: float = 1) -> dict[K, Cost]:
        """Return the trials' costs, from samples `length` times as long as usual."""
        return alternate(trials, self.options.rounds, length * self.options.seconds)

    def trial(self, library: str, load: Load) -> Trial:
        """Return a trial that runs a load in a contender and watches its CPU time."""
        program, contender = self._programs[library], self._contender(library)
        # Groups and listings are slow to fill and come out unchanged, so they're shared.
        if load.recipe not in ("group", "list"):
            load = replace(load, name=f"{load.name}-{library}")
        if load.recipe in ("config", "typed"):
            load = replace(load, name=f"bench/{load.name}")
        if program.server != "redis":
            self._seed(program.server, load)
        if load.backlog:
            leader = self.leader(program.server)
            return Trial(
                lambda _: contender.run(load, 0) * load.backlog,
                contender.pid,
                prepare=partial(data.fill_queue, leader, program.server, load),
            )
        run = partial(contender.run, load)
        return Trial(run, contender.pid, warm_up=program.warm_up[1])

    def server_trial(
        self, operation: Callable[[], object], server: str = "quorate"
    ) -> Trial:
        """Return a trial that repeats an operation and watches the leader's CPU time."""
        process = self.leader(server).process
        assert process
        return Trial(repeating(operation), process.pid)

    def _start_cluster(self, server: str) -> Cluster:
        program = self.options.etcd if server == "etcd" else self.options.program
        cluster = Cluster(program, self.folder / server, self._members)
        self.enter_context(cluster).start()
        return cluster

    def _find_leader(self, server: str) -> Member:
        leader: Member = self.cluster(server).leader()
        return leader

    def _open_address(self, server: str) -> str:
        if server == "redis":
            return str(self.enter_context(servers.redis(self.folder)))
        target = self.leader(server).port
        if not self._distance_ms:
            return f"127.0.0.1:{target}"
        port = reserve_port()
        arguments = map(str, (port, target, self._distance_ms))
        command = [sys.executable, servers.HERE.resolve() / "delay.py", *arguments]
        return str(self.enter_context(servers.serve(command, port, self.folder)))

    def _start_contender(self, library: str) -> Contender:
        program = self._programs[library]
        command = [*program.command, self._address(program.server)]
        env = without_settings(os.environ) | {"PYTHONPATH": str(program.python_sdk)}
        contender = self.enter_context(Contender(command, env=env))
        # A distant contender waits for the network, so its JIT compiler hardly matters.
        seconds = 0 if self.options.quick or self._distance_ms else program.warm_up[0]
        contender.run(Load("lock", f"warm-up-{library}", callers=16), seconds)
        return contender

    def _store_data(self, server: str, load: Load) -> None:
        data.seed(self.leader(server), server, load)
