"""Three replicas of an example service restart in turn, under load.

One nginx is in front of the replicas, and another one between them and the members.
"""

import re
from contextlib import ExitStack, closing

import pytest
from quorate_harness import eventually

from harness.cluster import new_cluster
from harness.nginx import Nginx
from harness.programs import Program
from harness.shop import Journal, Load, Replica


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    # No member fails here, so a stall of the machine should start no election.
    flags = ["--election-timeout=5000", "--heartbeat-interval=500"]
    with new_cluster(tmp_path_factory.mktemp("members"), flags=flags) as cluster:
        yield cluster


@pytest.fixture
def gateway(cluster, tmp_path):
    with closing(Nginx(tmp_path / "back", cluster.members)) as nginx:
        yield nginx


@pytest.fixture
def stop(gateway, api):
    """Ends a replica with SIGTERM.

    If the members stall meanwhile, it rightly leaves its session to expire. The test
    does not wait for that, but repeats each deletion that got no response or a 5xx.
    """
    failed_deletion = re.compile(r'"DELETE (\S+/sessions/\w+) \S+" (?:499|5\d\d) ')

    def stop(replica):
        replica.terminate()
        for path in set(failed_deletion.findall(gateway.access_log.read_text())):
            api.attempt("DELETE", path)

    return stop


@pytest.fixture
def journal(tmp_path):
    return Journal(tmp_path / "journal")


@pytest.fixture
def replicas(service, gateway, api, journal):
    """Three replicas that are serving requests."""
    api.publish({"greeting": "Hello", "work.millis": 150})
    with ExitStack() as stack:
        env = {
            "QUORATE": gateway.url,
            "QUORATE_NAMESPACE": api.namespace,
            # No expiry hides a forgotten claim, and no stall loses a lock.
            "SESSION_TTL": "600",
        }
        program = Program("services", service)
        replicas = [
            stack.enter_context(closing(Replica(program, journal, env)))
            for _ in range(3)
        ]
        for replica in replicas:
            replica.await_greeting("Hello")
        yield replicas


def test_rolling_restart(replicas, stop, api, journal, tmp_path):
    with closing(Nginx(tmp_path / "front", replicas)) as nginx:
        with closing(Load([nginx.url])) as probe:
            eventually(lambda: probe.accepted_orders, "an order through nginx")
        # nginx avoids a restarted replica for ten seconds, so each also has direct load.
        urls = [nginx.url] * 2 + [replica.url for replica in replicas]
        with closing(Load(urls)) as load:
            restart_all(replicas, stop, api, journal, "Restarting")

    api.expect("queues/orders", {"messages": 0})
    api.expect("locks/stock", {"holder": None, "waiting": 0})
    for replica in replicas:
        stop(replica)
    api.expect("elections/reporter", {"leader": None, "waiting": 0})
    assert api.get("queues/orders.dead")["messages"] == 0

    handled = [event["order"] for event in journal.events("order")]
    assert load.accepted_orders <= set(handled), "an order is lost"
    assert len(handled) == len(set(handled)), "an order was handled twice"
    assert_exclusive(journal, "restock")
    assert_exclusive(journal, "lead")
    repeated = sum(event["attempt"] > 1 for event in journal.events("order"))
    print(f"{len(handled)} orders, {repeated} not at their first attempt")


def restart_all(replicas, stop, api, journal, greeting):
    api.publish({"greeting": greeting})
    for replica in replicas:
        replica.await_greeting(greeting)
        journal.await_next("order")
        journal.await_next("restock-began")
        stop(replica)
        replica.start()
        replica.await_greeting(greeting)


def assert_exclusive(journal, job):
    """Each holder must end before the next begins, and have a higher token."""
    events = [(event["event"], event["token"]) for event in journal.events(f"{job}-")]
    tokens = sorted({token for _, token in events})
    assert len(tokens) > 1
    assert events == [
        (f"{job}-{edge}", token) for token in tokens for edge in ("began", "ended")
    ]
    print(f"{len(tokens)} holders of {job}")
