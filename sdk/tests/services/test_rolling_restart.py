"""Three replicas of an example service restart in turn, under load.

One nginx is in front of the replicas, and another one between them and the members.
"""

from contextlib import ExitStack, closing

import pytest

from harness.nginx import Nginx
from harness.processes import Program
from harness.shop import Journal, Load, Replica
from harness.waiting import eventually


@pytest.fixture
def journal(tmp_path):
    return Journal(tmp_path / "journal")


@pytest.fixture
def replicas(service, cluster, api, journal, tmp_path):
    """Three replicas that have waited at the barrier, and now serve."""
    api.publish({"greeting": "Hello", "work.millis": 150})
    api.request("PUT", "barriers/migration")
    with ExitStack() as stack:
        nginx = stack.enter_context(closing(Nginx(tmp_path / "back", cluster.members)))
        env = {
            "QUORATE": nginx.url,
            "QUORATE_NAMESPACE": api.namespace,
            # No expiry hides a forgotten claim, and no stall loses a lock.
            "SESSION_TTL": "600",
        }
        program = Program("services", service)
        replicas = [
            stack.enter_context(closing(Replica(program, journal, env)))
            for _ in range(3)
        ]

        def all_wait():
            nginx.assert_running()
            for replica in replicas:
                replica.process.assert_running()
            return len(journal.events("waiting")) >= len(replicas)

        eventually(all_wait, "the replicas at the barrier", within=360)
        assert api.get("elections/reporter")["leader"] is None
        api.request("DELETE", "barriers/migration")
        for replica in replicas:
            replica.await_greeting("Hello")
        yield replicas


def test_rolling_restart(replicas, api, journal, tmp_path, pytestconfig):
    with closing(Nginx(tmp_path / "front", replicas)) as nginx:
        with closing(Load([nginx.url])) as probe:
            eventually(lambda: probe.accepted_orders, "an order through nginx")
        # nginx avoids a restarted replica for ten seconds, so each also has direct load.
        urls = [nginx.url] * 2 + [replica.url for replica in replicas]
        with closing(Load(urls)) as load:
            for number in range(pytestconfig.option.rounds):
                restart_all(replicas, api, journal, f"Round {number}")

    api.expect("queues/orders", {"messages": 0})
    api.expect("locks/stock", {"holder": None, "waiting": 0})
    for replica in replicas:
        replica.terminate()
    api.expect("elections/reporter", {"leader": None, "waiting": 0})
    assert api.get("queues/orders.dead")["messages"] == 0

    handled = [event["order"] for event in journal.events("order")]
    assert load.accepted_orders <= set(handled), "an order is lost"
    assert len(handled) == len(set(handled)), "an order was handled twice"
    assert_exclusive(journal, "restock")
    assert_exclusive(journal, "lead")
    repeated = sum(event["attempt"] > 1 for event in journal.events("order"))
    print(f"{len(handled)} orders, {repeated} not at their first attempt")


def restart_all(replicas, api, journal, greeting):
    api.publish({"greeting": greeting})
    for replica in replicas:
        replica.await_greeting(greeting)
        journal.await_next("order")
        journal.await_next("restock-began")
        replica.terminate()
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
