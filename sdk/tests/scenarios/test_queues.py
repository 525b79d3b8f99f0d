"""Test queues and schedules."""

import json
import signal
import time

from quorate_harness import eventually

from harness.driver import data
from harness.proxy import Action

EACH_SECOND = "* * * * * *"
TAKE = "POST .*/queues/.*/claims$"


def fill(api, queue, count):
    """Send `count` messages, and return their sorted `data` fields."""
    for number in range(count):
        api.send(queue, str(number))
    return sorted(data(str(number)) for number in range(count))


def waits(take):
    return json.loads(take.body).get("wait") is not None


def count_takes(requests):
    """Count takes rather than attempts, since a stall can cause a retry."""
    return len({request.headers["idempotency-key"] for request in requests})


def await_concurrent_takes(proxy):
    eventually(lambda: count_takes(proxy.pending(TAKE)) > 1, "several takes in flight")


def assert_handled_once(sent, *workers):
    handled = [event for worker in workers for event in worker.unread("message")]
    assert sorted(event["data"] for event in handled) == sent
    assert {event["attempt"] for event in handled} == {1}


def test_failed_message_is_redelivered(connect, api):
    worker = connect("a").work("jobs", "fail-first")
    connect("b").do("send", queue="jobs", data=data("one")).expect("sent")
    worker.expect("message", data=data("one"), attempt=1)
    worker.expect("message", data=data("one"), attempt=2)
    api.expect("queues/jobs", {"messages": 0})


def test_message_is_redelivered_after_worker_is_killed(connect, api):
    a = connect("a", ttl=6)
    api.send("jobs", "one")
    first = a.work("jobs", "gate").expect("message")
    a.signal(signal.SIGKILL)
    second = connect("b").work("jobs").expect("message", data=data("one"))
    assert second["attempt"] > first["attempt"]
    assert second["token"] > first["token"]
    api.expect("queues/jobs", {"messages": 0})


def test_worker_count_limits_concurrent_handlers(connect, api):
    fill(api, "jobs", 5)
    worker = connect().work("jobs", "gate", workers=3)
    for _ in range(3):
        worker.expect("message")
    api.expect("queues/jobs", {"in_flight": 3})
    assert not worker.unread("message")
    worker.do("finish")
    api.expect("queues/jobs", {"messages": 0})


def test_backlog_gets_concurrent_takes_up_to_free_handlers(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        sent = fill(api, name, 12)
        withheld = proxy.outage(Action.HOLD_RESPONSE, TAKE, skip=2)
        worker = client.work(name, "gate", workers=6, max_attempts=7)
        await_concurrent_takes(proxy)
        assert count_takes(filter(waits, proxy.pending(TAKE))) <= 1
        withheld.end()
        eventually(lambda: len(worker.unread("message")) >= 6, "six busy handlers")
        api.expect(f"queues/{name}", {"in_flight": 6})
        assert count_takes(proxy.matching(TAKE)) == 6

        worker.do("finish")
        api.expect(f"queues/{name}", {"messages": 0})
        worker.do("stop").expect("stopped")
        assert_handled_once(sent, worker)
        for take in proxy.matching(TAKE):
            assert json.loads(take.body)["max_attempts"] == 7

    each_sdk(scenario)


def test_worker_keeps_one_take_open_after_backlog(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        fill(api, name, 8)
        worker = client.work(name, workers=16)
        api.expect(f"queues/{name}", {"messages": 0})

        def is_idle():
            since = len(proxy.requests)
            time.sleep(0.5)
            is_quiet = not proxy.matching(TAKE, since)
            return is_quiet and list(map(waits, proxy.pending(TAKE))) == [True]

        eventually(is_idle, "a single take, which waits")
        api.send(name, "later")
        worker.skip_to("message", data=data("later"))
        eventually(is_idle, "a single take, which waits")

    each_sdk(scenario)


def test_stop_during_backlog_returns_every_undelivered_message(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        pin = client.pin_session()
        sent = fill(api, name, 10)
        withheld = proxy.outage(Action.HOLD_RESPONSE, TAKE, skip=3)
        worker = client.work(name, workers=8)
        await_concurrent_takes(proxy)
        eventually(lambda: api.get(f"queues/{name}")["in_flight"] > 1, "deliveries")
        eventually(lambda: any(map(waits, withheld.hits)), "a take that waits")
        stop = worker.do("stop")
        eventually(
            lambda: not any(map(waits, proxy.pending(TAKE))), "the end of the wait"
        )
        withheld.end()
        stop.expect("stopped")
        assert len(worker.unread("message")) <= 3
        # The next keepalive would also return the messages, but it's 100 s away.
        eventually(
            lambda: api.get(f"queues/{name}")["in_flight"] == 0,
            "the return of the messages",
            within=30,
        )

        successor = client.work(name, workers=8)
        api.expect(f"queues/{name}", {"messages": 0})
        successor.do("stop").expect("stopped")
        assert_handled_once(sent, worker, successor)
        pin.check()

    each_sdk(scenario)


def test_message_is_dead_lettered_after_max_attempts(connect, api):
    worker = connect().work("jobs", "fail", max_attempts=2)
    api.send("jobs", "one")
    api.expect("queues/jobs.dead", {"messages": 1})
    worker.do("stop").expect("stopped")
    assert [event["attempt"] for event in worker.unread("message")] == [1, 2]


def test_handler_timeout_requeues_message(connect, api):
    worker = connect().work("jobs", "gate", workers=2, timeout=1)
    api.send("jobs", "one")
    worker.skip_to("message", attempt=2)
    worker.expect("on_error")
    worker.do("finish")


def test_send_supports_delay_and_idempotency_key(connect, api):
    a = connect()
    for _ in range(2):
        a.do("send", queue="once", data=data("x"), idempotency_key="k").expect("sent")
    assert api.get("queues/once")["messages"] == 1
    a.do("send", queue="later", data=data("x"), delay=600).expect("sent")
    assert api.get("queues/later")["delayed"] == 1


def test_each_tick_runs_once(connect, api, request):
    request.addfinalizer(lambda: api.request("DELETE", "schedules/tick"))
    schedule = {"cron": EACH_SECOND, "time_zone": "Europe/Berlin"}
    workers = [
        connect(name).do("every", name="tick", mode="done", **schedule)
        for name in "abc"
    ]
    for worker in workers:
        worker.expect("working")
    api.expect("schedules/tick", schedule)

    def ticks():
        return [tick["data"] for each in workers for tick in each.unread("message")]

    eventually(lambda: len(ticks()) >= 3, "three ticks")
    seen = ticks()
    assert len(seen) == len(set(seen))


def test_failing_tick_does_not_stop_its_schedule(connect, api, request):
    request.addfinalizer(lambda: api.request("DELETE", "schedules/tick"))
    a = connect()
    worker = a.do("every", name="tick", cron=EACH_SECOND, mode="fail", max_attempts=1)
    first = worker.expect("message", attempt=1)
    assert worker.expect("message", attempt=1)["data"] != first["data"]
    worker.expect("on_error")


def test_failed_tick_uses_server_side_backoff(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        api.send(name, "tick")
        worker = client.do("every", name=name, cron="0 3 29 2 *", mode="fail")
        times = [worker.expect("message", attempt=n)["at"] for n in (1, 2, 3, 4)]
        assert times[3] - times[0] >= (1 + 2 + 4) * 1000
        assert not any(b"delay" in nack.body for nack in proxy.matching("/nack"))
        take = proxy.matching("POST .*/claims$")[0]
        assert json.loads(take.body)["max_attempts"] == 20

    each_sdk(scenario)
