"""Test that every SDK can tell a busy member from one that's gone.

In both cases, the client sees its connection close during the TLS handshake.
"""

from contextlib import ExitStack, closing

import pytest
from quorate_harness import eventually

from harness.cluster import new_cluster
from harness.relay import Relay

# We retry because a machine stall can cause a failover or make it look as if a
# connection that closed immediately had closed late.
TRIES = 5
# When the member sheds a handshake, the retry is delayed by up to half of the call's
# timeout.
CALL_SECONDS = 8


@pytest.fixture
def cluster(tmp_path):
    with new_cluster(tmp_path, size=1, scheme="https") as cluster:
        cluster.start()
        yield cluster


@pytest.fixture
def new_relay(cluster):
    with ExitStack() as relays:
        yield lambda: relays.enter_context(closing(Relay(cluster.members[0])))


def test_only_immediate_handshake_close_triggers_failover(
    programs, cluster, new_relay, connect
):
    """A busy member closes the connection after 1 s.

    A load balancer with no backends closes it right away.
    """

    def open_session(program):
        relay, spare = new_relay(), new_relay()
        # On a slow machine, the client could fail over before the scenario begins.
        spare.shed(0)
        client = connect(
            program.name,
            program=program,
            endpoints=[relay.url, spare.url],
            endpoints_in_order=True,
            ca=cluster.ca,
            timeout=CALL_SECONDS,
        )
        # Holding a lock briefly gives us a session with keepalives but no stream.
        client.hold(program.name).release()
        spare.stop_shedding()
        return client, relay, len(client.opening.unread("state"))

    def has_expected_outcome(client, relay, seen, call, seconds):
        ends = eventually(lambda: call.unread("counter", "error"), "the call's end")
        states = [event["state"] for event in client.opening.unread("state")[seen:]]
        has_moved = "suspended" in states
        is_served = ends[0]["is"] == "counter"
        outcomes[client.driver.sdk] = client.driver.sdk, relay.has_shed, ends[0], states
        return relay.has_shed and is_served and has_moved == (seconds == 0)

    outcomes = {}
    for seconds in (1, 0):
        left = programs
        for _ in range(TRIES):
            sessions = {program: open_session(program) for program in left}
            calls = {}
            for program, (client, relay, _) in sessions.items():
                relay.shed(seconds)
                calls[program] = client.do("counter_get", name="x")
            left = [
                program
                for program in left
                if not has_expected_outcome(*sessions[program], calls[program], seconds)
            ]
        assert not left, (
            f"a close after {seconds} s: {[outcomes[p.name] for p in left]}"
        )
