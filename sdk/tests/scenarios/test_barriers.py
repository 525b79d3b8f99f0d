"""Barriers, latches and counters."""

import pytest

from harness.proxy import Action


def test_barrier_blocks_while_it_is_held(connect):
    a, b = map(connect, "ab")
    b.do("barrier_wait", name="schema").expect("passed")
    a.do("barrier_hold", name="schema").expect("done")
    waiter = b.do("barrier_wait", name="schema")
    b.decide("barrier_wait", name="schema", wait=0.5).fails("Timeout")
    assert not waiter.unread("passed")
    a.do("barrier_release", name="schema").expect("done")
    waiter.expect("passed")


def test_parties_enter_and_leave_together(pair, api):
    a, b = pair
    first = a.do("enter", name="step", parties=2)
    api.expect("double-barriers/step", {"arrived": 1})
    assert not first.unread("entered")
    second = b.do("enter", name="step", parties=2)
    first.expect("entered")
    second.expect("entered")
    first.do("leave")
    api.expect("double-barriers/step", {"arrived": 1})
    assert not first.unread("left")
    second.do("leave").expect("left")
    first.expect("left")


def test_cyclic_barrier_trips_in_each_round(pair, api):
    a, b = pair
    for generation in (1, 2, 3):
        first = a.do("arrive", name="round", parties=2)
        api.expect("cyclic-barriers/round", {"arrived": 1, "generation": generation})
        assert not first.unread("passed")
        b.do("arrive", name="round", parties=2).expect("passed")
        first.expect("passed")


@pytest.mark.parametrize("command, kind", [("enter", "double"), ("arrive", "cyclic")])
def test_party_withdraws_after_its_wait(connect, api, command, kind):
    a = connect()
    a.pin_session()
    # A repeated call must not complete the barrier with its own earlier attempts.
    a.decide(command, name="x", parties=100, wait=0.5).fails("Timeout")
    api.expect(f"{kind}-barriers/x", {"arrived": 0})


@pytest.mark.needs("cancel")
def test_caller_does_not_meet_its_abandoned_party(connect, api, proxy):
    a = connect(via=proxy)
    abandoned = a.do("arrive", name="x", parties=2)
    api.expect("cyclic-barriers/x", {"arrived": 1})
    # A proxy can keep the abandoned poll open, so the test repeats the arrival.
    path = proxy.matching("PUT .*/parties/")[0].line.split(f"/{api.namespace}/")[1]
    api.request("PUT", path, {"parties": 2})
    outage = proxy.outage(Action.FAIL, "DELETE .*/sessions/")
    abandoned.do("cancel").expect("cancelled")
    a.do("arrive", name="x", parties=2, wait=0).expect("error")
    outage.end()
    api.expect("cyclic-barriers/x", {"arrived": 0, "generation": 1})


def test_latch_opens_at_zero(connect):
    a, b = map(connect, "ab")
    waiter = a.do("latch_wait", name="shards", count=2)
    b.do("count_down", name="shards", count=2).expect("done")
    b.decide("latch_wait", name="shards", count=2, wait=0.5).fails("Timeout")
    assert not waiter.unread("passed")
    b.do("count_down", name="shards", count=2).expect("done")
    waiter.expect("passed")


def test_counter_loses_no_addition(connect):
    a, b = map(connect, "ab")
    a.do("counter_get", name="hits").expect("counter", value=0)
    calls = [each.do("counter_add", name="hits", by=1) for each in [a, b] * 5]
    assert {call.expect("counter")["value"] for call in calls} == set(range(1, 11))
    a.do("counter_add", name="hits", by=-3).expect("counter", value=7)
    b.do("counter_get", name="hits").expect("counter", value=7)
