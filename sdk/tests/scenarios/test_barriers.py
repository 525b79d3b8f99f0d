"""Tests barriers and counters."""

import json
import signal

from quorate_harness import TIMEOUT, eventually

from harness.proxy import Action

# Matches the long polls that a client sends once it knows which barrier it's waiting
# on.
POLL = "create_revision="


def arrive_and_wait(client, party, round, **fields):
    """Arrive and wait at a two-party barrier named after the client's SDK."""
    defaults = {"name": client.driver.sdk, "count": 2, "wait": 10 * TIMEOUT}
    send = client.decide if "wait" in fields else client.do
    return send(
        "barrier_arrive_and_wait", party=party, round=round, **defaults | fields
    )


def arrive(api, barrier, party, round, count=2):
    """Arrive at a barrier without going through the SDK."""
    path = f"barriers/{barrier}/parties/{party}"
    api.request("PUT", path, {"count": count, "round": round})


def test_missing_barrier_is_closed(each_sdk):
    def scenario(client, proxy):
        name = client.driver.sdk
        pod = client.do("barrier_wait", name=name)
        for wait in (0, 0.5):
            client.decide("barrier_wait", name=name, wait=wait).fails("Timeout")
        assert not pod.unread("passed", "error")
        # The migration job is retried after it has already opened the barrier.
        for _ in range(2):
            job = client.do("barrier_arrive", name=name, party="migration", count=1)
            job.expect("done")
        pod.expect("passed")
        client.decide("barrier_wait", name=name, wait=0).expect("passed")

    each_sdk(scenario)


def test_fan_in_counts_each_shard_once_and_rejects_extra_shards(each_sdk):
    def scenario(client, proxy):
        name = client.driver.sdk

        def shard(party):
            return client.do("barrier_arrive", name=name, party=party, count=2)

        waiter = client.do("barrier_wait", name=name)
        for _ in range(2):
            shard("shard-1").expect("done")
        error = client.decide("barrier_wait", name=name, wait=0.5).fails("Timeout")
        assert "1 of 2 arrived: shard-1" in error["message"]
        assert "your arrival" not in error["message"]
        assert not waiter.unread("passed", "error")
        shard("shard-2").expect("done")
        waiter.expect("passed")
        shard("shard-3").fails("Problem", code="barrier-full")

    each_sdk(scenario)


def test_barrier_opens_in_each_round(pair, api):
    a, b = pair
    for round in (1, 2, 3):
        first = arrive_and_wait(a, "a", round, name="x")
        api.expect("barriers/x", {"arrived": 1, "round": round})
        assert not first.unread("passed")
        arrive_and_wait(b, "b", round, name="x").expect("passed")
        first.expect("passed")
    assert not api.get("sessions")["items"]


def test_last_party_passes_without_polling(each_sdk, api):
    def scenario(client, proxy):
        arrive(api, client.driver.sdk, "b", round=1)
        arrive_and_wait(client, "a", round=1).expect("passed")
        assert not proxy.matching(r"^GET .*/barriers/|wait=")

    each_sdk(scenario)


def test_reader_waits_for_later_round(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        reader = client.do("barrier_wait", name=name, round=3)
        for round in (1, 2):
            arrive(api, name, "worker", round, count=1)
        client.decide("barrier_wait", name=name, round=2, wait=0).expect("passed")
        client.decide("barrier_wait", name=name, round=3, wait=0.5).fails("Timeout")
        assert not reader.unread("passed", "error")
        arrive(api, name, "worker", round=3, count=1)
        reader.expect("passed")

    each_sdk(scenario)


def test_round_zero_is_rejected(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        arrive(api, name, "a", round=1, count=1)
        for call in (
            client.do("barrier_wait", name=name, round=0),
            arrive_and_wait(client, "a", round=0, count=1),
        ):
            # Either the SDK or the server may reject the call.
            assert call.expect("error")["error"] in ("Invalid", "Problem")

    each_sdk(scenario)


def test_restarted_party_counts_once(connect, api):
    fields = {"name": "x", "count": 3, "round": 1}
    a = connect("a", fresh=True)
    arrive_and_wait(a, "a", **fields)
    waiter = arrive_and_wait(connect("b"), "b", **fields)
    api.expect("barriers/x", {"arrived": 2})
    a.signal(signal.SIGKILL)
    a = connect("a")
    error = arrive_and_wait(a, "a", wait=0, **fields).fails("Timeout")
    assert "2 of 3" in error["message"]
    assert not waiter.unread("passed")
    arrive(api, "x", "c", round=1, count=3)
    waiter.expect("passed")
    arrive_and_wait(a, "a", **fields).expect("passed")


def test_surplus_parties_are_rejected(each_sdk):
    def scenario(client, proxy):
        calls = [arrive_and_wait(client, f"caller/{n}", round=1) for n in range(9)]
        eventually(lambda: all(c.unread("passed", "error") for c in calls), "results")
        rejected = [call for call in calls if not call.unread("passed")]
        assert len(rejected) == 7
        for call in rejected:
            call.fails("Problem", code="barrier-full")

    each_sdk(scenario)


def test_timeout_reports_missing_party_and_keeps_arrival(each_sdk, api):
    def scenario(client, proxy):
        arrive(api, client.driver.sdk, "straggler", round=1)
        arrive_and_wait(client, "a", round=1).expect("passed")
        for wait in (0, 0.5):
            error = arrive_and_wait(client, "a", round=2, wait=wait).fails("Timeout")
            assert "missing: straggler; your arrival still counts" in error["message"]
            assert error["message"].count("still counts") == 1
        # The straggler restarts from its checkpoint, and passes even though "a" has
        # left.
        for round in (1, 2):
            arrive_and_wait(client, "straggler", round).expect("passed")
        arrive_and_wait(client, "a", round=2).expect("passed")

    each_sdk(scenario)


def test_reusing_barrier_name_fails_with_mismatch(each_sdk):
    def scenario(client, proxy):
        for round in (1, 2):
            for call in [arrive_and_wait(client, party, round) for party in "ab"]:
                call.expect("passed")
        second_run = arrive_and_wait(client, "a", round=1)
        second_run.fails("Problem", code="barrier-mismatch")

    each_sdk(scenario)


def test_outage_causes_no_false_or_missed_round_opening(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        arrive(api, name, "b", round=1)
        arrive_and_wait(client, "a", round=1).expect("passed")
        outage = proxy.outage(Action.FAIL, POLL)
        waiter = arrive_and_wait(client, "a", round=2)
        began = outage.await_hit().arrival
        eventually(lambda: outage.hits[-1].arrival > began + 3, "the end of the TTL")
        assert not waiter.unread("passed", "error")
        for round in (2, 3):
            arrive(api, name, "b", round)
        outage.end()
        waiter.expect("passed")

    each_sdk(scenario, ttl=2)


def test_abort_fails_only_unfinished_round(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        arrive(api, name, "b", round=1)
        arrive_and_wait(client, "a", round=1).expect("passed")
        party = arrive_and_wait(client, "a", round=2)
        reader = client.do("barrier_wait", name=name, round=2)
        api.expect(f"barriers/{name}", {"round": 2, "arrived": 1})
        client.do("barrier_abort", name=name, reason="disk full").expect("done")
        for call in (party, reader):
            error = call.fails("Problem", code="barrier-broken")
            assert "disk full" in error["message"]
        arrive_and_wait(client, "b", round=1).expect("passed")
        client.do("barrier_wait", name=name, round=1).expect("passed")

    each_sdk(scenario)


def test_wait_without_round_fails_on_barrier_aborted_after_it_opened(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        arrive(api, name, "shard", round=1, count=1)
        client.do("barrier_wait", name=name).expect("passed")
        client.do("barrier_abort", name=name, reason="rerun failed").expect("done")
        error = client.do("barrier_wait", name=name).fails(
            "Problem", code="barrier-broken"
        )
        assert "rerun failed" in error["message"]

    each_sdk(scenario)


def test_abort_before_any_arrival_fails_readers(each_sdk):
    def scenario(client, proxy):
        name = client.driver.sdk
        reader = client.do("barrier_wait", name=name)
        client.do("barrier_abort", name=name, reason="no input", ttl=900).expect("done")
        assert "no input" in reader.fails("Problem", code="barrier-broken")["message"]
        assert "ttl" in json.loads(proxy.await_success("^POST .*/abort").body)

    each_sdk(scenario)


def test_waiters_fail_if_barrier_is_deleted_or_replaced(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        fields = {"name": name, "party": "a", "count": 2, "ttl": 900}

        def delete_under(start_waiter):
            outage = proxy.outage(Action.FAIL, POLL)
            waiter = start_waiter()
            outage.await_hit()
            api.request("DELETE", f"barriers/{name}")
            return outage, waiter

        outage, party = delete_under(lambda: arrive_and_wait(client, round=1, **fields))
        outage.end()
        party.fails("Problem", code="barrier-not-found")
        assert "create_revision" not in api.get(f"barriers/{name}")

        client.do("barrier_arrive", **fields).expect("done")
        outage, reader = delete_under(lambda: client.do("barrier_wait", name=name))
        # The new barrier is open, but it isn't the one that the reader was waiting on.
        arrive(api, name, "a", round=1, count=1)
        outage.end()
        reader.fails("Problem", code="barrier-not-found")
        assert all("ttl" in json.loads(put.body) for put in proxy.matching("^PUT"))

    each_sdk(scenario)


def test_counter_does_not_lose_concurrent_additions(connect):
    a, b = map(connect, "ab")
    a.do("counter_get", name="hits").expect("counter", value=0)
    calls = [each.do("counter_add", name="hits", by=1) for each in [a, b] * 5]
    assert {call.expect("counter")["value"] for call in calls} == set(range(1, 11))
    a.do("counter_add", name="hits", by=-3).expect("counter", value=7)
    b.do("counter_get", name="hits").expect("counter", value=7)
