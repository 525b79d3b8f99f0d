"""The code of the guides. sdk/tests/guides runs it, and compares it with the pages."""

import threading
from dataclasses import dataclass

from quorate_client import Held, Message, Problem, Quorate, WaitTimeout

LONG = 300
handled = threading.Semaphore(0)


def run_job(token: int) -> None:
    print("token", token)


def compute() -> None:
    print("computed")


def load_round() -> int:
    return 1


def save_round(_number: int) -> None:
    pass


def handle(text: str) -> None:
    print(text)
    handled.release()


def start_leading(token: int) -> None:
    handle(f"token {token}")


def locks(q: Quorate) -> None:
    # guide: recipes/lock
    with q.lock("my-job") as held:
        run_job(held.token)  # stop when held.lost is set

    with q.locks(["account-1", "account-2"]) as both:  # in sorted order
        run_job(both.tokens["account-1"])
    # end

    # guide: recipes/lock/fencing
    with q.lock("report") as held:
        q.kv.put("last-run", "done", fence=held)
    # end

    # guide: recipes/lock/read-write
    with q.rw_lock("catalog").read() as reader:
        run_job(reader.token)

    with q.rw_lock("catalog").write() as writer:
        run_job(writer.token)
    # end

    # guide: recipes/lock/semaphore
    with q.semaphore("gpu", limit=4).acquire() as permit:
        run_job(permit.token)
    # end


def workers(q: Quorate) -> None:
    # guide: recipes/election
    def lead(term: Held) -> None:
        start_leading(term.token)
        term.lost.wait()  # then stop the work

    worker = q.election("my-worker").run("10.0.0.7:8080", lead)
    # end
    handled.acquire()
    worker.stop()

    # guide: recipes/queue
    def send_email(message: Message) -> None:
        handle(message.text)

    q.queue("emails").send("ann@example.com")
    worker = q.queue("emails").work(send_email, workers=4, max_attempts=5)
    # end
    handled.acquire()
    worker.stop()

    # guide: recipes/schedule
    def nightly(tick: Message) -> None:
        handle(tick.text)

    worker = q.every("nightly", "0 3 * * *", nightly, time_zone="Europe/Berlin")
    # end
    handled.acquire()
    worker.stop()


def coordination(q: Quorate) -> None:
    # guide: recipes/barrier
    barrier = q.barrier("imports")
    barrier.hold()  # before maintenance
    barrier.release()  # after it
    barrier.wait()  # in each importer

    latch = q.latch("shards")
    latch.count_down(count=2, party="shard-1")
    latch.count_down(count=2, party="shard-2")
    latch.wait()

    step = q.double_barrier("step", count=2, party="worker-1")
    try:
        step.enter(wait=600)
    except Problem as problem:
        if problem.code != "barrier-mismatch":  # else it restarted while leaving
            raise
    else:
        compute()
    step.leave(wait=600)  # only after success

    rounds = q.cyclic_barrier("round", count=2, party="worker-1")
    try:
        for number in range(load_round(), 4):
            save_round(number)
            compute()
            rounds.arrive(number, wait=600)
    except WaitTimeout:
        rounds.abort("worker-1 gave up")  # the others fail at once
        raise
    # end

    # guide: recipes/group
    membership = q.group("api").join("10.0.0.7:8080")
    for member in q.group("api").members():
        print(member.value)
    membership.leave()
    # end

    # guide: recipes/counter
    print(q.counter("seats").add(3))
    # end


def values(q: Quorate) -> None:
    # guide: keys
    q.kv.put("shop/colour", "red")

    for change in q.kv.watch("shop/"):
        if change.value is None:
            break
        print(change.value.decode())
        q.kv.delete(change.key)
    # end

    # guide: recipes/config
    @dataclass
    class Shop:
        pool_size: int

    q.publish("shop/prod", {"pool.size": 50})
    settings = q.config("shop/prod", model=Shop)
    print(settings.current.pool_size)
    # end


with Quorate(ttl=LONG, timeout=LONG) as client:
    locks(client)
    workers(client)
    coordination(client)
    values(client)
