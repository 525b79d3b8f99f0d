"""Test that clients don't treat a slow member as dead.

Every scenario runs against every SDK and may need several tries, because a machine
stall can use up the remaining time.
"""

import time

import pytest
from quorate_harness import eventually

from harness.proxy import Action
from harness.routing import attempts
from harness.trials import StallWatch, assert_unless_stalled, run_trial

# One 300 ms round trip each for TCP, TLS, the request, and the quorum.
DISTANT_SECONDS = 1.2


def test_startup_prefers_slow_member_over_cache(each_sdk, api, tmp_path):
    def scenario(client, proxy):
        name = f"shop/{client.driver.sdk}"
        cache = tmp_path / client.driver.sdk
        api.publish({"size": 1}, name)
        # With the stream blocked, the release can only arrive through the fetch at
        # startup.
        proxy.outage(Action.HANG, "GET .*configs/.*/events")
        client.config(set=name, cache=str(cache)).expect("ready")
        eventually(cache.exists, "the cache file")
        api.publish({"size": 2}, name)
        proxy.outage(Action.SLOW, "GET .*configs", seconds=DISTANT_SECONDS)

        def fetches_release(_name):
            ready = client.config(set=name, cache=str(cache)).expect("ready")
            return ready["version"] == 2

        assert_unless_stalled(fetches_release, client, proxy, slack=1)

    each_sdk(scenario)


def test_slow_release_causes_no_failover(each_sdk):
    def scenario(client, proxy):
        proxy.outage(Action.SLOW, "DELETE .*claims", seconds=DISTANT_SECONDS)

        def trial(number):
            name = f"{client.driver.sdk}-{number}"
            with StallWatch(client, proxy) as stalls:
                client.pin_session()
                client.hold(name).release()
                client.hold(name)
            members = {each.member for each in proxy.matching(f"locks/{name}")}
            if len(members) != 1:
                stalls.excuse(slack=3 - DISTANT_SECONDS)
            assert len(members) == 1

        run_trial(trial, client)

    each_sdk(scenario)


def test_slow_response_extends_next_timeout(each_sdk):
    """After a response that took 2 s, the request timeout is 8 s instead of 3 s."""

    def scenario(client, proxy):
        def attempts_with_delay(seconds):
            proxy.inject(Action.SLOW, "counters", seconds=seconds)
            return len(attempts(client, proxy))

        def trial(_number):
            with StallWatch(client, proxy) as stalls:
                attempts(client, proxy)  # A driver's first call is slow.
                counts = [attempts_with_delay(2), attempts_with_delay(4.5)]
            if counts != [1, 1]:
                stalls.excuse(slack=1)
            assert counts == [1, 1]

        run_trial(trial, client)

    each_sdk(scenario)


@pytest.mark.parametrize(
    "second", [Action.HANG, Action.SLOW], ids=["frozen", "distant"]
)
def test_keepalive_survives_frozen_leader(each_sdk, second):
    """The first attempt is stuck waiting for an election, and the next member is either
    frozen or far away.
    """
    # The second hedge is sent 2.2 s before the deadline. A request to a distant member
    # over a new TLS connection takes half of `delay`.
    ttl = 20
    delay = 1.8

    def scenario(client, proxy):
        def survives(name):
            held = client.hold(name)
            deadline = time.monotonic() + 2 / 3 * ttl
            since = len(proxy.requests)
            times = 1 if second is Action.HANG else float("inf")
            faults = [
                proxy.inject(Action.HANG, "keepalive"),
                proxy.inject(second, "keepalive", seconds=delay, times=times),
            ]

            def is_renewed():
                sent = proxy.matching("keepalive", since)
                return time.monotonic() > deadline and any(
                    r.status == 200 for r in sent
                )

            eventually(lambda: held.unread("lost") or is_renewed(), "the outcome")
            for fault in faults:
                fault.end()
            held.do("check")
            result = eventually(lambda: held.unread("holds", "error"), "the check")
            return result[0]["is"] == "holds"

        assert_unless_stalled(survives, client, proxy, slack=0.4)

    each_sdk(scenario, ttl=ttl)
