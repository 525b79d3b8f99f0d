"""Test that a failover doesn't cause a connection storm.

Every scenario runs against every SDK and gets several tries, because a machine stall
can cause a failover of its own.
"""

import time
from collections import Counter
from itertools import pairwise

from quorate_harness import eventually

from harness.driver import Client
from harness.holding import hold_with_stream
from harness.proxy import SESSION_STREAM, Action
from harness.trials import assert_unless_stalled

TRIES = 5
# Unless the members are overloaded, a client's other streams reconnect within a third
# of this time.
OTHER_STREAMS_DELAY_SECONDS = 3


def test_slow_keepalives_reuse_their_connections(each_sdk):
    """Each keepalive has 5 s to complete, and its response arrives between the two
    hedges.
    """

    def scenario(client, proxy):
        def keeps_its_connections(name):
            held = hold_with_stream(client, proxy, name)
            stream = proxy.await_success(SESSION_STREAM)
            accepted = len(proxy.accepted)
            slow = proxy.outage(Action.SLOW, "keepalive", seconds=2.6)
            eventually(
                lambda: (
                    held.unread("lost") or sum(r.status == 200 for r in slow.hits) >= 4
                ),
                "two renewals, each with a hedge",
            )
            slow.end()
            opened = Counter(proxy.accepted[accepted:])
            print(name, {member.name: count for member, count in opened.items()})
            # The first renewal may open connections, but the second must reuse them.
            is_frugal = all(count <= 1 for count in opened.values())
            is_hedged = len({request.member for request in slow.hits}) == 2
            return (
                is_frugal and is_hedged and stream.is_open and not held.unread("lost")
            )

        assert_unless_stalled(keeps_its_connections, client, proxy, slack=0.4)

    each_sdk(scenario, ttl=15)


def test_stream_moves_to_member_that_answered_keepalive(each_sdk, cluster):
    """The stream's member still sends heartbeats, and the next member in the list is
    down.
    """

    def scenario(client, proxy):
        def follows(name):
            held = hold_with_stream(client, proxy, name)
            hanging = proxy.session_member()
            position = cluster.members.index(hanging)
            down, healthy = (cluster.members[(position + n) % 3] for n in (1, 2))
            outages = [
                proxy.outage(Action.HANG, "keepalive", member=hanging),
                proxy.outage(Action.DROP_REQUEST, member=down),
            ]
            eventually(
                lambda: held.unread("lost") or proxy.session_member() is healthy,
                "the stream's move",
            )
            for outage in outages:
                outage.end()
            return not held.unread("lost")

        assert_unless_stalled(follows, client, proxy, slack=1)

    each_sdk(scenario, ttl=10, endpoints_in_order=True)


def test_stream_reconnects_immediately_only_for_waiters(each_sdk, api):
    """A holder's stream doesn't reconnect until the next keepalive, which is 100 s away
    in this test.
    """

    def scenario(client, proxy):
        def is_prompt():
            since = len(proxy.requests)
            began = time.monotonic()
            proxy.disconnect()
            proxy.await_success(SESSION_STREAM, since)
            return time.monotonic() - began < 1

        name = client.driver.sdk
        hold_with_stream(client, proxy, name)
        since = len(proxy.requests)
        proxy.disconnect()
        time.sleep(OTHER_STREAMS_DELAY_SECONDS)
        assert not proxy.matching(SESSION_STREAM, since)

        api.hold(f"{name}-taken")
        client.do("lock", name=f"{name}-taken")
        eventually(lambda: proxy.matching(SESSION_STREAM, since), "a stream", within=30)
        proxy.await_success(SESSION_STREAM, since)
        assert any(all(is_prompt() for _ in range(5)) for _ in range(TRIES))

    each_sdk(scenario)


def test_client_backs_off_after_missed_session_deadline(each_sdk, api):
    """No keepalive is answered, so the waiter loses each session after 4 s.

    We look for a gap of more than 4.5 s between sessions, because three out of four
    backoffs last longer than a quarter of the keepalive interval.
    """

    def scenario(client, proxy):
        name = client.driver.sdk
        api.hold(name)
        outage = proxy.outage(Action.HANG, "keepalive")
        client.do("lock", name=name)

        def gaps():
            openings = {}
            for request in proxy.matching(r"PUT .*/sessions/\w+$"):
                openings.setdefault(request.line, request.arrival)
            return [after - before for before, after in pairwise(openings.values())]

        eventually(
            lambda: max(gaps(), default=0) > 4.5 or len(gaps()) > 12, "a backoff"
        )
        outage.end()
        assert max(gaps()) > 4.5

    each_sdk(scenario, ttl=6)


def test_terminated_session_is_replaced_without_backoff(each_sdk, api):
    """A member has just responded, so there's no reason to back off.

    With this TTL, a backoff would last up to 20 minutes.
    """

    def scenario(client, _proxy):
        name = client.driver.sdk
        rival = api.hold(name)
        waiter = client.do("lock", name=name)
        for _ in range(3):
            queue = api.expect(f"locks/{name}", {"waiting": 1})["queue"]
            api.request("DELETE", f"sessions/{queue[0]['session']}")
        api.request("DELETE", rival)
        waiter.held()

    each_sdk(scenario, ttl=3600)


def test_failover_spreads_clients_across_members(start_driver, api, proxy):
    driver = start_driver()
    successors = {}

    def takes_another_successor():
        client = Client(driver, {"endpoints": proxy.urls, "namespace": api.namespace})
        client.opening.expect("open")
        since = len(proxy.requests)
        proxy.inject(Action.FAIL)
        client.do("counter_add", name="x", by=1).expect("counter")
        client.close()
        first, second, *_ = (request.member for request in proxy.requests[since:])
        return successors.setdefault(first, second) is not second

    assert any(takes_another_successor() for _ in range(30))
