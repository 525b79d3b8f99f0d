"""Test that a leader whose health check keeps failing is replaced.

Unless a scenario sets a TTL, its sessions outlast it, so a rival can only lead after a
resignation. Every scenario runs against every SDK.
"""

import time

import pytest

TOLERANCE = 10
# Long enough for several checks, which are one second apart.
A_FEW_CHECKS = 2.5
# Drivers round their times, and a check may have started just before the file appeared.
MARGIN = 0.5


class Candidate:
    """An election's `run`, with a health check that the scenario controls."""

    def __init__(self, client, proxy, file, **fields):
        self.name = client.driver.sdk
        self.proxy = proxy
        self._file = file
        self.call = client.do(
            "run_election", name=self.name, value="v", health=str(file), **fields
        )

    def fall_ill(self, how="sick"):
        """Make the check fail or hang, and return the time."""
        began = time.time()
        draft = self._file.with_suffix(".new")
        draft.write_text(how)
        draft.rename(self._file)
        return began

    def recover(self):
        self._file.unlink(missing_ok=True)

    def time_of(self, kind):
        return self.call.expect(kind)["at"] / 1000

    def assert_stays_out(self):
        since = len(self.proxy.requests)
        time.sleep(A_FEW_CHECKS)
        assert not self.proxy.matching("PUT .*/candidates/", since)
        assert not self.call.unread("leading")


@pytest.fixture
def campaign(connect, tmp_path):
    """Start a candidate. Depends on `connect` to unblock its check before it closes."""
    candidates = []

    def start(client, proxy, **fields):
        candidate = Candidate(client, proxy, tmp_path / client.driver.sdk, **fields)
        candidates.append(candidate)
        candidate.call.expect("leading")
        return candidate

    yield start
    for candidate in candidates:
        candidate.recover()


@pytest.mark.parametrize("how", ["sick", "hang"])
def test_unhealthy_leader_resigns_and_returns_once_it_recovers(
    how, each_sdk, campaign, connect, api
):
    rival = connect("rival")

    def scenario(client, proxy):
        leader = campaign(client, proxy)
        election = f"elections/{leader.name}"
        pin = client.pin_session()
        term = rival.do("elect", name=leader.name, value="rival")
        began = leader.fall_ill(how)
        assert leader.time_of("deposed") > began + TOLERANCE - MARGIN
        client.await_log("health", "sick" if how == "sick" else leader.name)
        term.held()
        leader.assert_stays_out()
        assert api.get(election)["waiting"] == 0

        leader.recover()
        api.expect(election, {"waiting": 1})
        term.release()
        assert leader.call.expect("leading")["token"] > term.token
        pin.release()

    each_sdk(scenario)


def test_leader_that_ignores_its_signal_is_replaced_after_a_third_of_the_ttl(
    each_sdk, campaign, connect
):
    # With this TTL, a session that's lost in a stall can't expire before the limit.
    ttl = 15
    rival = connect("rival")

    def scenario(client, proxy):
        leader = campaign(client, proxy, stubborn=True)
        leader.fall_ill()
        term = rival.do("elect", name=leader.name, value="rival")
        replaced = term.expect("held")["at"] / 1000
        assert replaced > leader.call.began + TOLERANCE + ttl / 3 - MARGIN
        term.release()
        leader.recover()
        if not leader.call.unread("dropped"):
            leader.assert_stays_out()
        leader.call.do("finish").expect("leading")

    each_sdk(scenario, ttl=ttl)


def test_each_term_tolerates_brief_failures(each_sdk, campaign):
    def scenario(client, proxy):
        leader = campaign(client, proxy)
        leader.fall_ill()
        leader.call.expect("deposed")
        leader.recover()
        leader.call.expect("leading")

        leader.fall_ill()
        time.sleep(A_FEW_CHECKS)
        leader.recover()
        time.sleep(TOLERANCE)
        assert not leader.call.unread("deposed")

    each_sdk(scenario)


@pytest.mark.parametrize(("how", "event"), [("stop", "stopped"), ("close", "closed")])
def test_shutdown_does_not_wait_for_hung_check(how, event, each_sdk, campaign, api):
    def scenario(client, proxy):
        leader = campaign(client, proxy)
        leader.fall_ill("hang")
        time.sleep(A_FEW_CHECKS)
        (leader.call if how == "stop" else client).do(how, drain=600).expect(event)
        api.expect(f"elections/{leader.name}", {"leader": None, "waiting": 0})

    each_sdk(scenario)
