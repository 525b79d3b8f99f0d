"""Python examples for the guides.

sdk/tests/guides runs them and checks that the docs match.
"""

import threading
from dataclasses import dataclass

from quorate_client import Held, Message, Quorate, Unavailable, WaitTimeout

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
    # end

    with q.locks(["account-1", "account-2"]) as both:  # acquired in sorted order
        run_job(both.tokens["account-1"])

    # guide: recipes/fencing
    with q.lock("report") as held:
        q.kv.put("last-run", "done", fence=held)
    # end

    # guide: recipes/semaphore
    with q.semaphore("gpu", limit=4).acquire() as permit:
        run_job(permit.token)

    with q.rw_lock("catalog").read() as reader:
        run_job(reader.token)

    with q.rw_lock("catalog").write() as writer:
        run_job(writer.token)
    # end


def workers(q: Quorate) -> None:
    # guide: recipes/election
    def lead(term: Held) -> None:
        start_leading(term.token)
        term.lost.wait()
        # Stop your work here, before returning.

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
    # Fan-in: each shard arrives, and the deployment waits for both.
    tests = q.barrier("tests-4711", ttl=86400)
    tests.arrive("shard-1", count=2)
    tests.arrive("shard-2", count=2)
    tests.wait()

    # Migration: the job arrives when it's done, and each pod waits.
    schema = q.barrier("orders-schema-42")
    schema.arrive("migration", count=1)
    schema.wait()

    # Rounds: each worker waits for the other after every step.
    training = q.barrier("train-17", ttl=86400)
    try:
        for number in range(load_round(), 4):
            save_round(number)
            compute()
            training.arrive_and_wait("worker-1", count=2, round=number, wait=600)
    except WaitTimeout, Unavailable:
        training.abort("worker-1 gave up")  # so the other worker fails too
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
    # guide: recipes/keys
    q.kv.put("shop/color", "red")

    for change in q.kv.watch("shop/"):
        if change.value is None:
            break
        print(change.value.decode())
        q.kv.delete(change.key)
    # end

    # guide: config/basics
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
