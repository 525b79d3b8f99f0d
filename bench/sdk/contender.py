"""Repeat an operation with the SDK, its asyncio client, or redis-py. See README.md."""

import asyncio
import sys
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import dataclass, make_dataclass
from functools import cache, partial
from typing import Any

import redis  # type: ignore[import-not-found]
from quorate_client import AsyncQuorate, Quorate

LIBRARY, ADDRESS = sys.argv[1:]
VALUE = "v" * 64
MODEL = make_dataclass(
    "Model", [(f"part{n // 20}_item{n % 20}", str) for n in range(200)]
)

type Operation = Callable[[], object]


@dataclass
class Command:
    recipe: str
    name: str
    callers: int
    size: int
    backlog: int
    millis: int


def main() -> None:
    with asyncio.Runner() as runner:
        for line in sys.stdin:
            recipe, name, *numbers = line.split()
            command = Command(recipe, name, *map(int, numbers))
            if LIBRARY == "asyncio":
                print(runner.run(run_tasks(command)), flush=True)
            else:
                print(run_threads(command), flush=True)


def run_threads(command: Command) -> int:
    prepare = {"sdk": with_sdk, "redis": with_redis}[LIBRARY]
    operations = [prepare(command, caller) for caller in range(command.callers)]
    end = time.monotonic() + command.millis / 1000

    def repeat(operation: Operation) -> int:
        count = 0
        while not count or time.monotonic() < end:
            operation()
            count += 1
        return count

    with ThreadPoolExecutor(command.callers) as threads:
        return sum(threads.map(repeat, operations))


async def run_tasks(command: Command) -> int:
    assert command.recipe == "lock", command
    end = time.monotonic() + command.millis / 1000

    async def repeat(caller: int) -> int:
        count = 0
        while not count or time.monotonic() < end:
            async with async_client().lock(f"{command.name}/{caller}"):
                count += 1
        return count

    return sum(await asyncio.gather(*map(repeat, range(command.callers))))


def with_sdk(command: Command, caller: int) -> Operation:
    name, own = command.name, f"{command.name}/{caller}"
    shared = client(0)
    operations: dict[str, Operation] = {
        "lock": lambda: cycle(shared.lock(own)),
        "contended": lambda: cycle(client(caller).lock(name)),
        "rwlock": lambda: cycle(
            client(caller).rw_lock(name).read()
            if caller
            else shared.rw_lock(name).write()
        ),
        "semaphore": lambda: client(caller).semaphore(name, 4).acquire().release(),
        "election": lambda: client(caller).election(name).campaign(VALUE).release(),
        "barrier": lambda: pass_barrier(command.size),
        "counter": lambda: shared.counter(name).add(),
        "group": lambda: visit_group(command),
        "send": lambda: shared.queue(name).send(VALUE),
        "queue": lambda: drain(command),
        "config": lambda: subscribe(name)(),
        "typed": lambda: subscribe(name, model=MODEL)(),
        "put": lambda: shared.kv.put(own, VALUE),
        "get": lambda: expect(shared.kv.get(own) is not None),
        "list": lambda: expect(len(shared.kv.list(f"{name}/")) == command.size),
    }
    return operations[command.recipe]


def with_redis(command: Command, caller: int) -> Operation:
    number, name = {
        "lock": (0, f"{command.name}/{caller}"),
        "contended": (caller, command.name),
    }[command.recipe]
    return lambda: cycle(redis_client(number).lock(name, timeout=30))


@cache
def client(_number: int) -> Quorate:
    return Quorate(ADDRESS)


@cache
def async_client() -> AsyncQuorate:
    return AsyncQuorate(ADDRESS)


@cache
def redis_client(_number: int) -> Any:
    return redis.from_url(f"redis://{ADDRESS}")


@cache
def party_threads(count: int) -> ThreadPoolExecutor:
    return ThreadPoolExecutor(count)


def cycle(lock: AbstractContextManager[object]) -> None:
    with lock:
        pass


def pass_barrier(parties: int) -> None:
    def enter_and_leave(name: str, party: int) -> None:
        barrier = client(party).barrier(name)
        barrier.arrive_and_wait(str(party), parties, round=1, wait=60)
        barrier.arrive_and_wait(str(party), parties, round=2, wait=60)

    each = partial(enter_and_leave, uuid.uuid4().hex)
    list(party_threads(parties).map(each, range(parties)))


def visit_group(command: Command) -> None:
    group = client(0).group(command.name)
    membership = group.join(VALUE)
    expect(len(group.members()) == command.size + 1)
    membership.leave()


def drain(command: Command) -> None:
    handled = threading.Semaphore(0)
    queue = client(0).queue(command.name)
    worker = queue.work(lambda _: handled.release(), workers=command.size)
    for _ in range(command.backlog):
        handled.acquire()
    worker.stop()


@cache
def subscribe(name: str, **options: Any) -> Operation:
    """Return a function that publishes a change and waits for it to arrive."""
    applied = threading.Semaphore(0)
    client(0).config(name, apply=lambda _: applied.release(), **options)
    applied.acquire()

    def change() -> None:
        client(0).publish(name, {"part0.item0": uuid.uuid4().hex})
        applied.acquire()

    return change


def expect(is_complete: bool) -> None:
    if not is_complete:
        raise ValueError("the response doesn't match what was stored")


if __name__ == "__main__":
    main()
