"""Test that clients keep their locks when their member is cut off from its peers.

Every selected SDK, the CLI, and the client in docs/clients/http.md share one cluster.
"""

import time
from contextlib import ExitStack, closing

import pytest
from quorate_harness import Process, eventually
from quorate_harness.guide_client import Holder

from harness.plain_client import load_client
from harness.production import ProductionCluster
from harness.programs import Program, driver_names
from harness.relay import Relay

# This gives a client 5 seconds to get a keepalive confirmed, which is enough for an
# election but too short to wait for the partitioned member's request timeout.
TTL = 15


@pytest.fixture
def programs(pytestconfig):
    return [Program("drivers", name) for name in driver_names(pytestconfig.option)]


@pytest.fixture
def cluster(tmp_path):
    with ProductionCluster(tmp_path / "members") as cluster:
        cluster.start()
        yield cluster


@pytest.fixture
def relays(cluster):
    with ExitStack() as stack:
        yield [stack.enter_context(closing(Relay(each))) for each in cluster.members]


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_locks_survive_partition_of_their_member(
    role, programs, cluster, relays, connect, api, monkeypatch, tmp_path
):
    # `lock --raw` writes the lock's keys directly, which takes the admin scope.
    api.token = cluster.create_token(
        "holder", f"--namespace={api.namespace}", "--scope=default,locks:admin"
    )
    token_file = tmp_path / "token"
    token_file.write_text(api.token)
    urls = [relay.url for relay in relays]
    env = cluster.environment(api.token) | {"QUORATE": ",".join(urls)}
    for name, value in env.items():
        monkeypatch.setenv(name, value)
    plain_client = load_client(monkeypatch, urls)
    options = {"endpoints": urls, "ca": cluster.ca, "token_file": str(token_file)}
    clients = {p.name: connect(program=p, ttl=TTL, **options) for p in programs}
    commands = {
        "locks/cli": ["lock", "cli"],
        "locks/raw": ["lock", "--raw", f"/{api.namespace}/locks/raw"],
        "elections/cli": ["elect", "cli", "value"],
    }

    leader = cluster.leader()
    follower = next(each for each in cluster.members if each is not leader)
    member = leader if role == "leader" else follower
    # Clients choose an endpoint at random, so we block the other two members until
    # every client has settled on this one.
    others = [relay for relay in relays if relay.member is not member]
    for relay in others:
        relay.shed(0)

    with ExitStack() as stack:
        processes = []
        for path, arguments in commands.items():
            command = [cluster.program, *arguments, f"--ttl={TTL}"]
            log = tmp_path / f"{path.replace('/', '-')}.log"
            process = stack.enter_context(Process(command, log, env=cluster.env | env))
            eventually(log.read_text, f"the CLI to acquire {path}")
            processes.append(process)
        plain_lock = Holder(plain_client, "/v1/locks/plain/claims")
        stack.enter_context(plain_lock)
        handles = [client.hold(name) for name, client in clients.items()]
        for relay in others:
            relay.stop_shedding()

        with cluster.cut_off(member):
            await_plain_renewal = plain_lock.hasten_renewal()
            # A new leader restarts every TTL, so we count from the election.
            cluster.leader()
            time.sleep(TTL + 1)

            for process in processes:
                process.assert_running()
            await_plain_renewal()
            for name in [*clients, "cli", "raw", "plain"]:
                assert api.get(f"locks/{name}")["holder"], name
            assert api.get("elections/cli")["leader"]
            # Releasing fails if the SDK has given up on the lock.
            for handle in handles:
                handle.release()
