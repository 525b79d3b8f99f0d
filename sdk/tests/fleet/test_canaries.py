"""Tests that a bad release only reaches the canary.

This covers a Spring Boot service and a service that runs under `config exec`. Both
respond with `pool.size`, or hang if it's 0. Neither can start if `backlog` isn't a
number.
"""

import os
import re
import shlex
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from quorate_harness import TIMEOUT, Process, eventually, fetch, reserve_port

from harness.api import Api
from harness.following import stand_in
from harness.production import ProductionCluster
from harness.programs import Program

SET = "configs/shop/prod"
# How many seconds the first canary waits before reporting a hang. A good release must
# apply faster than this.
HANG_TIMEOUT = 20


class Service:
    def __init__(self, kind, name, log, env, apply_timeout):
        port = reserve_port()
        self.url = f"http://127.0.0.1:{port}"
        env = env | {"PORT": str(port)}
        if kind == "spring":
            env |= {"INSTANCE": name}
            env["APPLY_TIMEOUT"] = f"{apply_timeout}s"
            self.process = Program("followers", "spring").start(log, env)
            return
        probe = f"from urllib.request import urlopen; urlopen('{self.url}')"
        command = [os.environ["QUORATE_PROGRAM"], "config", "exec", "shop/prod"]
        command += ["--only=POOL_SIZE,BACKLOG", "--restart", "--spread=100ms"]
        command += ["--health", shlex.join([sys.executable, "-c", probe])]
        command += [f"--apply-timeout={apply_timeout}s"]
        command += [f"--client={name}"]
        command += ["--", sys.executable, Path(__file__).with_name("plain_service.py")]
        self.process = Process(command, log, env=os.environ | env)

    def await_pool_size(self, size):
        def serves():
            self.process.assert_running()
            return fetch("GET", self.url) == (200, str(size).encode())

        eventually(serves, f"{size} at {self.process.log}")

    def pool_sizes(self):
        """Return the size of every pool that the service has created."""
        # A failing health check shares the log, so this may start in mid-line.
        sizes = re.findall(r"pool size (\d+)", self.process.log.read_text())
        return list(map(int, sizes))

    def close(self):
        self.process.end()


class Fleet:
    def __init__(self, kind, directory, stack):
        self._kind = kind
        self._directory = directory
        self._stack = stack
        self._starts = 0
        cluster = ProductionCluster(directory / "prod")
        self.cluster = stack.enter_context(closing(cluster))
        cluster.start()
        self.api = Api(cluster, "default")
        create = ["token", "create", "--namespace=default"]
        self.api.token = cluster.run(*create, "ci", "--scope=default,config:publish")
        # This makes a starting service try the frozen members first.
        self._env = {"QUORATE_ENDPOINTS_IN_ORDER": "true"}
        self._env |= cluster.environment(cluster.run(*create, "shop"))

    def start(self, name, apply_timeout=TIMEOUT):
        self._starts += 1
        log = self._directory / f"{name}-{self._starts}.log"
        service = Service(self._kind, name, log, self._env, apply_timeout)
        return self._stack.enter_context(closing(service))

    def roll_out(self, changes, bake):
        rollout = {"canaries": ["canary*"], "bake": bake}
        release = {"changes": changes, "rollout": rollout}
        self.api.request("POST", f"{SET}/releases", release)

    def await_rollback(self):
        """Wait for the rollback and return the error that the canary reported."""
        fields = {"state": "rolled-back", "stage": "canary", "failed": 1, "lost": 0}
        return self.api.expect(f"{SET}/rollout", fields)["failures"][0]["error"]

    def await_reports(self, count):
        """Wait until `count` services report that they've applied the live release."""
        version = self.api.get(f"{SET}?consistency=linearizable")["version"]
        applied = f"{SET}/clients?version={version}&status=applied"
        self.api.expect(applied, {"items.count": count})


@pytest.fixture(params=["spring", "exec"])
def fleet(request, tmp_path):
    if request.param == "spring":
        Program("followers", "spring").build()
    with ExitStack() as stack:
        yield Fleet(request.param, tmp_path, stack)


def test_canary_shields_fleet_from_bad_releases(fleet):
    fleet.api.publish({"pool.size": 1, "backlog": 50})
    web = fleet.start("web")
    canary = fleet.start("canary", HANG_TIMEOUT)
    fleet.await_reports(2)

    a_good_release_arrives_live(fleet, web, canary)
    a_hang_is_rolled_back(fleet, canary)
    a_failed_start_is_rolled_back(fleet, canary)
    a_service_starts_while_two_members_are_frozen(fleet, web)

    assert canary.pool_sizes() == [1, 2, 0, 2]
    assert web.pool_sizes() == [1, 2, 4]


def a_good_release_arrives_live(fleet, web, canary):
    fleet.roll_out({"pool.size": 2}, bake="1s")
    fleet.api.expect(f"{SET}/rollout", {"state": "completed", "failed": 0})
    web.await_pool_size(2)
    canary.await_pool_size(2)


def a_hang_is_rolled_back(fleet, canary):
    # If the canary reported the release as applied, the rollout would advance after
    # this short bake.
    fleet.roll_out({"pool.size": 0}, bake="1s")
    assert "health check" in fleet.await_rollback()
    fleet.await_reports(2)
    canary.await_pool_size(2)


def a_failed_start_is_rolled_back(fleet, canary):
    canary.process.terminate()
    canary.process.wait(TIMEOUT)
    with stand_in(fleet.api, "shop/prod", "canary-stand-in"):
        fleet.roll_out({"pool.size": 3, "backlog": "ten"}, bake="1s")
    replacement = fleet.start("canary")
    assert replacement.process.wait(TIMEOUT) != 0
    assert re.search("['\"]ten['\"]", replacement.process.log.read_text())
    assert "health check" not in fleet.await_rollback()
    fleet.await_reports(1)


def a_service_starts_while_two_members_are_frozen(fleet, web):
    first, second, _ = fleet.cluster.members
    with first.frozen(), second.frozen():
        late = fleet.start("late")
        late.await_pool_size(2)
    fleet.api.publish({"pool.size": 4})
    fleet.await_reports(2)
    web.await_pool_size(4)
    late.await_pool_size(4)
