"""Test the clients in examples/http, which hold a claim by repeating one request.

Every client appends a line with its fencing token to the same file for each step of its
work. If two holders overlapped, the tokens in that file would go down.
"""

import itertools
import json
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from quorate_harness import TIMEOUT, Process, eventually
from quorate_harness.guide_client import PAGE

from harness.production import ProductionCluster
from harness.programs import Program
from harness.proxy import Action

LOCK = "/v1/locks/x/claims"
ELECTION = "/v1/elections/x/candidates"
# The shell client runs a command instead of taking a number of steps.
JOB = 'for _ in $(seq "$0"); do echo "working with fencing token $LOCK_TOKEN"; sleep 0.1; done'


class Resource:
    def __init__(self, path, directory, ttl):
        self.path = path
        self.body = json.dumps({"ttl": ttl, "wait": "10s"})
        self.steps = directory / f"{path.split('/')[2]}.steps"
        self.steps.touch()

    def start(self, example, steps, env):
        work = ["sh", "-c", JOB] if example == "shell" else []
        arguments = [self.path, self.body, *work, str(steps)]
        with self.steps.open("ab") as steps_file:
            return Program("examples", example).start(
                self.steps.with_suffix(f".{example}.log"),
                env,
                arguments=arguments,
                stdout=steps_file,
            )

    def tokens(self):
        lines = self.steps.read_text().split("\n")[:-1]
        return [int(line.rpartition(" ")[2]) for line in lines]

    def await_next_holder(self):
        last = max(self.tokens(), default=0)
        eventually(
            lambda: max(self.tokens(), default=0) > last, f"a holder of {self.path}"
        )

    def assert_no_overlap(self):
        tokens = self.tokens()
        assert tokens == sorted(tokens)


def test_holders_never_overlap_while_members_fail(pytestconfig, tmp_path):
    examples = pytestconfig.option.example
    if not examples:
        pytest.skip("no --example is selected")
    resources = [Resource(path, tmp_path, "9s") for path in (LOCK, ELECTION)]
    # Every resource needs at least two contenders.
    contenders = [
        (r, e) for r in resources for e in examples * (1 + (len(examples) == 1))
    ]
    finished = set()
    is_over = threading.Event()

    def contend(resource, example, env):
        # The longer job needs a renewal.
        for steps in itertools.cycle([40, 3]):
            if is_over.is_set():
                return
            with resource.start(example, steps, env) as client:
                while client.poll() is None and not is_over.wait(0.1):
                    pass
                if client.returncode == 0:
                    finished.add((resource, example))

    def await_progress():
        for resource in resources:
            resource.await_next_holder()

    with (
        ProductionCluster(tmp_path / "members") as cluster,
        ThreadPoolExecutor(len(contenders)) as threads,
    ):
        cluster.start()
        env = cluster.environment(
            cluster.create_token("billing", "--namespace=payments")
        )
        try:
            runs = [threads.submit(contend, *each, env) for each in contenders]
            await_progress()

            # New clients start with the first member, so it's the one that matters.
            first = cluster.members[0]
            first.kill()
            await_progress()
            cluster.start()
            with cluster.cut_off(cluster.leader()):
                await_progress()
            with first.frozen():
                await_progress()
            # Without a quorum, every holder has to stop by itself.
            with first.frozen(), cluster.members[1].frozen():
                time.sleep(10)
            await_progress()

            eventually(
                lambda: finished == set(contenders), "every client to finish a job"
            )
        finally:
            is_over.set()
    for run in runs:
        run.result()
    for resource in resources:
        resource.assert_no_overlap()


@pytest.mark.parametrize("path", [LOCK, ELECTION], ids=["lock", "election"])
def test_only_a_member_can_confirm_a_claim(
    example, path, cluster, api, proxy, tmp_path
):
    resource = Resource(path, tmp_path, "30s")
    env = {"QUORATE": ",".join(proxy.urls), "QUORATE_NAMESPACE": api.namespace}
    with resource.start(example, 10_000, env) as holder:
        resource.await_next_holder()
        token = resource.tokens()[0]
        page = (
            "application/json",
            json.dumps(
                {
                    "state": "held",
                    "token": token,
                    "keepalive_interval_ms": 10_000,
                    "client_deadline_ms": 20_000,
                }
            ),
        )
        with resource.start(example, 5, env | {"QUORATE": cluster.urls[0]}) as rival:
            api.expect("/".join(path.split("/")[2:4]), {"waiting": 1})
            seen = len(proxy.requests)
            proxy.outage(Action.FAIL, member=cluster.members[0], status=200, page=page)
            eventually(
                lambda: any(
                    request.member is not cluster.members[0] and request.status == 200
                    for request in proxy.requests[seen:]
                ),
                "a renewal at another member",
            )
            holder.assert_running()

            proxy.outage(Action.FAIL, status=200, page=page)
            assert holder.wait(TIMEOUT) != 0
            assert rival.wait(TIMEOUT) == 0
    eventually(lambda: resource.tokens()[-1] > token, "the rival's work")
    resource.assert_no_overlap()


def test_holder_stops_when_its_lock_is_broken(example, cluster, api, tmp_path):
    resource = Resource(LOCK, tmp_path, "12s")
    env = {"QUORATE": cluster.urls[0], "QUORATE_NAMESPACE": api.namespace}
    with resource.start(example, 10_000, env) as holder:
        resource.await_next_holder()
        api.break_lock("x")
        assert holder.wait(TIMEOUT) != 0
        assert "claim-lost" in holder.log.read_text()


def test_guide_runs_the_cli_beside_a_service(example, cluster, api):
    if example != "ruby":
        pytest.skip("the guide shows this in Ruby")
    snippet = PAGE.read_text().split("```ruby\n")[1].split("```")[0]
    step = "$stdout.sync = true; def run_step(token) = puts(token) || sleep(0.1)\n"
    env = os.environ | cluster.environment() | {"QUORATE_NAMESPACE": api.namespace}
    env["PATH"] = f"{Path(cluster.program).parent}:{env['PATH']}"
    command = ["ruby", "-e", step + snippet]
    with Process(command, env=env, stdout=subprocess.PIPE) as service:
        token = int(service.stdout.readline())
        assert api.get("locks/nightly")["holder"]["token"] == token
        api.break_lock("nightly")
        assert service.wait(TIMEOUT) != 0
