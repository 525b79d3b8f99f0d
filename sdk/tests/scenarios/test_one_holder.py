"""Two running clients never hold one lock. Each scenario runs with every SDK."""

import pytest

from harness.holding import hold_with_stream
from harness.proxy import Action
from harness.waiting import eventually


@pytest.mark.parametrize(
    "options",
    [{"ttl": None}, {"ttl": 60, "disconnect_grace": 5}],
    ids=["defaults", "grace"],
)
def test_heartbeats_of_an_isolated_member_keep_no_lock(connect, each_sdk, options):
    """A load balancer moves the holder to a member that then loses its peers."""
    rival = connect("rival")

    def scenario(client, proxy):
        name = client.driver.sdk
        held = hold_with_stream(client, proxy, name)
        with proxy.isolated_member():
            assert rival.hold(name).token > held.token
            held.do("check").fails("LockLost")
            held.expect("lost")

    each_sdk(scenario, **options)


def test_lost_lock_stays_taken_until_the_ttl(connect, each_sdk):
    """The network returns just after the deadline, and the holder never releases."""
    ttl = 9
    rival = connect("rival")

    def scenario(client, proxy):
        outage = proxy.outage(Action.HANG, "keepalive")
        remote = f"{client.driver.sdk}-remote"
        local = f"{client.driver.sdk}-local"
        held = client.hold(remote)
        client.hold(local)
        waiters = [rival.do("lock", name=remote), client.do("lock", name=local)]
        held.expect("lost")
        outage.end()
        for waiter in waiters:
            assert waiter.expect("held")["at"] / 1000 - held.began > ttl - 0.05

    each_sdk(scenario, ttl=ttl)


def test_lost_lock_stays_taken_until_its_release(connect, each_sdk):
    """A client that closed its stream at the deadline would start the grace."""
    grace = 3
    rival = connect("rival")

    def scenario(client, proxy):
        name = client.driver.sdk
        held = hold_with_stream(client, proxy, name)
        outage = proxy.outage(Action.HANG, "keepalive")
        held.expect("lost")
        outage.end()
        rival.decide("lock", name=name, wait=grace + 1).fails("LockHeld")
        held.do("release").fails("LockLost")
        assert rival.hold(name).token > held.token
        eventually(
            lambda: proxy.matching(r"DELETE .*/sessions/\w+\?lost=true$"),
            "the report of the loss",
        )
        assert not proxy.matching("DELETE .*/claims/")

    each_sdk(scenario, disconnect_grace=grace)


def test_default_is_no_disconnect_grace(api, each_sdk):
    def scenario(client, proxy):
        name = client.driver.sdk
        client.hold(name)
        session = api.get(f"locks/{name}")["holder"]["session"]
        assert "disconnect_grace" not in api.get(f"sessions/{session}")
        client.close()
        assert proxy.matching(f"DELETE .*/sessions/{session}$"), "a close is no loss"

    each_sdk(scenario)
