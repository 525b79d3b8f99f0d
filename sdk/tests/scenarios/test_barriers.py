"""Barriers, latches and counters."""

import json
import signal

from quorate_harness import TIMEOUT, eventually

from harness.proxy import Action

# A request that asks again about the barrier of an earlier response.
REPETITION = "create_revision="


def party(client, name, count, **fields):
    """Returns the fields of a party at the barrier that has the name of its SDK."""
    barrier = {"name": client.driver.sdk, "count": count}
    return barrier | {"party": name, "wait": 10 * TIMEOUT} | fields


def arrive(api, barrier, name, count, round):
    """Arrives over HTTP, and does not wait."""
    path = f"cyclic-barriers/{barrier}/parties/{name}"
    status, body = api.attempt("PUT", path, {"count": count, "round": round})
    assert status == 200 or body["code"] == "wait-timeout", body


def test_barrier_blocks_while_it_is_held(connect):
    a, b = map(connect, "ab")
    b.do("barrier_wait", name="schema").expect("passed")
    a.do("barrier_hold", name="schema").expect("done")
    waiter = b.do("barrier_wait", name="schema")
    b.decide("barrier_wait", name="schema", wait=0.5).fails("Timeout")
    assert not waiter.unread("passed")
    a.do("barrier_release", name="schema").expect("done")
    waiter.expect("passed")


def test_waiter_sees_that_a_gate_was_free_between_two_polls(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        api.request("PUT", f"barriers/{name}")
        frozen = proxy.outage(Action.HANG, REPETITION)
        waiter = client.do("barrier_wait", name=name)
        frozen.await_hit()
        api.request("DELETE", f"barriers/{name}")
        api.request("PUT", f"barriers/{name}")
        frozen.end()
        proxy.disconnect()
        waiter.expect("passed")

    each_sdk(scenario)


def test_cyclic_barrier_opens_in_each_round(pair, api):
    a, b = pair
    for round in (1, 2, 3):
        fields = {"name": "x", "count": 2, "round": round, "wait": TIMEOUT}
        first = a.do("arrive", party="a", **fields)
        api.expect("cyclic-barriers/x", {"arrived": 1, "round": round})
        assert not first.unread("passed")
        b.do("arrive", party="b", **fields).expect("passed")
        first.expect("passed")
    assert not api.get("sessions")["items"]


def test_restarted_party_counts_once(connect, api):
    fields = {"name": "x", "count": 3, "round": 1, "wait": TIMEOUT}
    a = connect("a", fresh=True)
    a.do("arrive", party="a", **fields)
    waiter = connect("b").do("arrive", party="b", **fields)
    api.expect("cyclic-barriers/x", {"arrived": 2})
    a.signal(signal.SIGKILL)
    a = connect("a")
    error = a.decide("arrive", party="a", **fields | {"wait": 0}).fails("Timeout")
    assert "2 of 3" in error["message"]
    assert not waiter.unread("passed")
    arrive(api, "x", "c", count=3, round=1)
    waiter.expect("passed")
    a.do("arrive", party="a", **fields).expect("passed")


def test_surplus_parties_are_refused(each_sdk):
    def scenario(client, proxy):
        calls = [
            client.do("arrive", **party(client, f"caller/{number}", 2, round=1))
            for number in range(9)
        ]
        eventually(lambda: all(c.unread("passed", "error") for c in calls), "results")
        refused = [call for call in calls if not call.unread("passed")]
        assert len(refused) == 7
        for call in refused:
            call.fails("Problem", code="barrier-full")

    each_sdk(scenario)


def test_nobody_leaves_before_a_party_that_failed_in_the_block(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        arrive(api, name, "casualty", count=2, round=1)
        client.do("enter", **party(client, "a", 2)).expect("entered")
        call = client.decide("leave", **party(client, "a", 2, wait=0.5))
        assert "casualty" in call.fails("Timeout")["message"]
        # The casualty restarts, and does its work again.
        client.do("enter", **party(client, "casualty", 2)).expect("entered")
        client.do("leave", **party(client, "casualty", 2)).expect("left")
        client.do("leave", **party(client, "a", 2)).expect("left")
        again = client.do("enter", **party(client, "a", 2))
        again.fails("Problem", code="barrier-mismatch")

    each_sdk(scenario)


def test_outage_neither_opens_a_round_nor_hides_its_opening(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        arrive(api, name, "b", count=2, round=1)
        client.do("enter", **party(client, "a", 2)).expect("entered")
        outage = proxy.outage(Action.FAIL, REPETITION)
        leaving = client.do("leave", **party(client, "a", 2))
        began = outage.await_hit().arrival
        eventually(lambda: outage.hits[-1].arrival > began + 3, "the end of the TTL")
        assert not leaving.unread("left", "error")
        for round in (2, 3):
            arrive(api, name, "b", count=2, round=round)
        outage.end()
        leaving.expect("left")

    each_sdk(scenario, ttl=2)


def test_abort_fails_only_the_unfinished_round(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        arrive(api, name, "b", count=2, round=1)
        client.do("arrive", **party(client, "a", 2, round=1)).expect("passed")
        waiter = client.do("arrive", **party(client, "a", 2, round=2))
        api.expect(f"cyclic-barriers/{name}", {"round": 2, "arrived": 1})
        abort = {"name": name, "count": 2, "party": "b", "reason": "disk full"}
        client.do("barrier_abort", **abort).expect("done")
        assert "disk full" in waiter.fails("Problem", code="barrier-broken")["message"]
        client.do("arrive", **party(client, "b", 2, round=1)).expect("passed")

        waiter = client.do("latch_wait", name=name)
        client.do("latch_abort", name=name, reason="no input").expect("done")
        assert "no input" in waiter.fails("Problem", code="barrier-broken")["message"]

    each_sdk(scenario)


def test_wait_does_not_recreate_a_deleted_barrier(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        client.do("count_down", name=name, count=2, party="a", ttl=900).expect("done")
        for path, command, fields in [
            ("cyclic-barriers", "arrive", party(client, "a", 2, round=1, ttl=900)),
            ("latches", "latch_wait", {"name": name}),
        ]:
            outage = proxy.outage(Action.FAIL, REPETITION)
            waiter = client.do(command, **fields)
            outage.await_hit()
            api.request("DELETE", f"{path}/{name}")
            outage.end()
            waiter.fails("Problem", code="barrier-not-found")
            assert "create_revision" not in api.get(f"{path}/{name}")
        assert all("ttl" in json.loads(put.body) for put in proxy.matching("^PUT"))

    each_sdk(scenario)


def test_latch_counts_each_name_once(each_sdk):
    def scenario(client, proxy):
        name = client.driver.sdk
        waiter = client.do("latch_wait", name=name)
        client.decide("latch_wait", name=name, wait=0).fails("Timeout")
        for _ in range(2):
            client.do("count_down", name=name, count=2, party="a").expect("done")
        error = client.decide("latch_wait", name=name, wait=0.5).fails("Timeout")
        assert "1 of 2" in error["message"]
        assert not waiter.unread("passed")
        for other in ("b", "surplus"):
            client.do("count_down", name=name, count=2, party=other).expect("done")
        waiter.expect("passed")

    each_sdk(scenario)


def test_counter_loses_no_addition(connect):
    a, b = map(connect, "ab")
    a.do("counter_get", name="hits").expect("counter", value=0)
    calls = [each.do("counter_add", name="hits", by=1) for each in [a, b] * 5]
    assert {call.expect("counter")["value"] for call in calls} == set(range(1, 11))
    a.do("counter_add", name="hits", by=-3).expect("counter", value=7)
    b.do("counter_get", name="hits").expect("counter", value=7)
