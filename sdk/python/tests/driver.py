"""Translates JSON lines into SDK calls, as described in sdk/tests/README.md.

`driver.py asyncio` and `driver.py threads` share the code for each command. With
threads, no call returns an awaitable, so a command runs to completion without an event
loop.
"""

import asyncio
import inspect
import json
import logging
import sys
import threading
import time
from base64 import b64decode, b64encode
from collections.abc import Callable
from contextlib import aclosing, suppress
from dataclasses import asdict, dataclass
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, ClassVar

import quorate_client as sdk
from quorate_client.testing import Member

USES_THREADS = sys.argv[1:] == ["threads"]
ERRORS: dict[type, str] = {
    sdk.LockHeld: "LockHeld",
    sdk.LockLost: "LockLost",
    sdk.WaitTimeout: "Timeout",
    sdk.Unavailable: "Unavailable",
    sdk.Problem: "Problem",
    sdk.Closed: "Closed",
}

output = threading.Lock()
made: dict[str, Any] = {}
finished: set[str] = set()
tasks: dict[str, list[asyncio.Task[None]]] = {}


@dataclass
class Shop:
    pool_size: int


@dataclass
class Tls:
    ca_file: str | None = None


@dataclass
class Server:
    host: str
    max_conns: int | None = None
    tls: Tls | None = None


@dataclass
class Table:
    """The model for the cases in sdk/tests/bindings.json."""

    pool_size: int | None = None
    ratio: float | None = None
    debug: bool | None = None
    timeout: timedelta | None = None
    db: Server | None = None
    ups: list[Server] | None = None
    zones: dict[str, Server] | None = None
    ports: tuple[int, ...] | None = None
    count: int | None = None
    label: str | None = None
    limits: dict[str, int] | None = None
    routes: dict[str, list[str]] | None = None
    groups: dict[str, dict[str, int]] | None = None
    extra: Any = None


MODELS = {False: None, True: Shop, "table": Table}


async def result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def for_each(items: Any, function: Callable[[Any], None]) -> None:
    if USES_THREADS:
        for item in items:
            function(item)
    else:
        async with aclosing(items):
            async for item in items:
                function(item)


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await result((time if USES_THREADS else asyncio).sleep(0.02))


def run_to_end(coroutine: Any) -> None:
    with suppress(StopIteration):
        coroutine.send(None)


def as_handler(function: Callable[[Any], Any]) -> Any:
    return (lambda item: run_to_end(function(item))) if USES_THREADS else function


def encoded(data: bytes | None) -> str | None:
    return None if data is None else b64encode(data).decode()


def values_of(current: Any) -> dict[str, Any]:
    if isinstance(current, Table):
        timeout = current.timeout
        millis = None if timeout is None else timeout / timedelta(milliseconds=1)
        return asdict(current) | {"timeout": millis}
    return (
        {"pool.size": current.pool_size} if isinstance(current, Shop) else dict(current)
    )


class Command:
    q: ClassVar[Any] = None
    test_member: ClassVar[Any] = None
    traceparent: ClassVar[str | None] = None

    def __init__(self, fields: dict[str, Any]) -> None:
        self.id = fields.pop("id")
        self.action = getattr(self, fields.pop("do"))
        self.fields = fields

    async def run(self) -> None:
        if self.traceparent:
            from opentelemetry import context, propagate

            context.attach(propagate.extract({"traceparent": self.traceparent}))
        try:
            await self.action(**self.fields)
        except Exception as error:
            kind = next(
                (name for kind, name in ERRORS.items() if isinstance(error, kind)),
                "Invalid",
            )
            self.emit(
                "error",
                error=kind,
                message=str(error),
                code=getattr(error, "code", None),
                holder=getattr(error, "holder", None),
                outcome_unknown=getattr(error, "outcome_unknown", None),
            )

    def emit(self, kind: str, /, **fields: Any) -> None:
        line = {"id": self.id, "is": kind, "at": time.time() * 1000, **fields}
        with output:
            print(json.dumps(line), flush=True)

    async def emit_after(self, kind: str, call: Any) -> None:
        await result(call)
        self.emit(kind)

    async def open(
        self,
        ca: str | None = None,
        token_file: str | None = None,
        traceparent: str | None = None,
        **options: Any,
    ) -> None:
        Command.traceparent = traceparent
        if member := self.test_member:
            new_client = member.client if USES_THREADS else member.async_client
        else:
            new_client = sdk.Quorate if USES_THREADS else sdk.AsyncQuorate
        Command.q = new_client(
            ca_file=ca,
            token=Path(token_file).read_text if token_file else None,
            on_state=lambda state: self.emit("state", state=state),
            **options,
        )
        self.emit("open")

    async def close(self, **options: Any) -> None:
        await self.emit_after("closed", self.q.close(**options))

    async def start_member(self) -> None:
        Command.test_member = Member()
        self.emit("member", url=self.test_member.url)

    async def member(self, action: str, name: str = "", due: int = 0) -> None:
        arguments = [self.q, name] if name else []
        if due:
            arguments.append(datetime.fromtimestamp(due, timezone(timedelta(hours=2))))
        getattr(self.test_member, action)(*arguments)
        self.emit("done")

    async def cancel(self) -> None:
        task = tasks[self.id][0]
        task.cancel()
        await self.emit_after("cancelled", asyncio.wait([task]))

    async def request(self, **options: Any) -> None:
        response = await result(self.q.request(**options))
        self.emit("response", status=response.status, body=response.json())

    async def events(self, path: str) -> None:
        await for_each(
            self.q.events(path),
            lambda event: self.emit("event", event=event.event, body=event.data),
        )

    async def take(self, call: Any) -> Any:
        held = await result(call.acquire() if isinstance(call, sdk.Lock) else call)
        made[self.id] = held
        if isinstance(held, sdk.Fences):
            self.emit("held", tokens=held.tokens)
        elif held:
            self.emit("held", token=held.token)
        return held

    async def hold(self, call: Any) -> None:
        held = await self.take(call)
        if not held:
            return self.emit("busy")
        await self.emit_after("lost", held.lost.wait())

    async def lock(self, **options: Any) -> None:
        await self.hold(self.q.lock(**options))

    async def try_lock(self, name: str) -> None:
        await self.hold(self.q.try_lock(name))

    async def lock_jobs(self, name: str, jobs: int) -> None:
        for _ in range(jobs):
            await self.take(self.q.lock(name))

    async def locks(self, **options: Any) -> None:
        await self.hold(self.q.locks(**options))

    async def rw_lock(self, name: str, mode: str, **options: Any) -> None:
        await self.hold(getattr(self.q.rw_lock(name), mode)(**options))

    async def semaphore(self, name: str, limit: int, **options: Any) -> None:
        await self.hold(self.q.semaphore(name, limit).acquire(**options))

    async def elect(self, name: str, **options: Any) -> None:
        await self.hold(self.q.election(name).campaign(**options))

    async def check(self) -> None:
        await self.emit_after("holds", made[self.id].check())

    async def release(self) -> None:
        held = made[self.id]
        await self.emit_after(
            "released", held.release() if hasattr(held, "release") else held.leave()
        )

    async def run_election(
        self, name: str, value: str, stubborn: bool = False, health: str | None = None
    ) -> None:
        async def lead(term: Any) -> None:
            self.emit("leading", token=term.token)
            await result(term.lost.wait())
            if stubborn:
                await self.work_on()
            self.emit("deposed")

        def symptom() -> str | None:
            with suppress(FileNotFoundError):
                return Path(str(health)).read_text()
            return None

        async def check() -> None:
            await until(lambda: "hang" not in (symptom() or ""))
            if symptom() is not None:
                raise ValueError("sick")

        checking = (lambda: run_to_end(check())) if USES_THREADS else check
        made[self.id] = await result(
            self.q.election(name).run(
                value, as_handler(lead), health=checking if health else None
            )
        )

    def emit_leader(self, leader: sdk.Leader | None) -> None:
        self.emit("leader", **(asdict(leader) if leader else {"value": None}))

    async def leader(self, name: str) -> None:
        self.emit_leader(await result(self.q.election(name).leader()))

    async def observe(self, name: str) -> None:
        await for_each(self.q.election(name).observe(), self.emit_leader)

    async def join(self, name: str, value: str) -> None:
        made[self.id] = await result(self.q.group(name).join(value))
        self.emit("joined")

    async def members(self, name: str) -> None:
        self.emit_members(await result(self.q.group(name).members()))

    async def observe_group(self, name: str) -> None:
        await for_each(self.q.group(name).observe(), self.emit_members)

    def emit_members(self, members: list[Any]) -> None:
        self.emit("members", values=[member.value for member in members])

    async def barrier_arrive(
        self, name: str, ttl: float | None = None, **options: Any
    ) -> None:
        await self.emit_after("done", self.q.barrier(name, ttl=ttl).arrive(**options))

    async def barrier_wait(self, name: str, **options: Any) -> None:
        await self.emit_after("passed", self.q.barrier(name).wait(**options))

    async def barrier_arrive_and_wait(
        self, name: str, ttl: float | None = None, **options: Any
    ) -> None:
        barrier = self.q.barrier(name, ttl=ttl)
        await self.emit_after("passed", barrier.arrive_and_wait(**options))

    async def barrier_abort(self, reason: str, **options: Any) -> None:
        await self.emit_after("done", self.q.barrier(**options).abort(reason))

    async def counter_set(self, name: str, value: int) -> None:
        await self.emit_after("done", self.q.counter(name).set(value))

    async def counter_add(self, name: str, by: int) -> None:
        self.emit("counter", value=await result(self.q.counter(name).add(by)))

    async def counter_get(self, name: str) -> None:
        self.emit("counter", value=await result(self.q.counter(name).get()))

    async def send(self, queue: str, data: str, **options: Any) -> None:
        await self.emit_after(
            "sent", self.q.queue(queue).send(b64decode(data), **options)
        )

    async def work(self, queue: str, **options: Any) -> None:
        await self.start_worker(self.q.queue(queue).work, **options)

    async def every(self, **options: Any) -> None:
        await self.start_worker(self.q.every, **options)

    async def start_worker(self, start: Any, mode: str, **options: Any) -> None:
        async def until_lost(
            message: sdk.Message,
            events: list[str],
            is_done: Callable[[], bool] = lambda: False,
        ) -> None:
            """After a stall, the SDK may cancel us before we've polled the signal. We
            then emit the `events` that the handler would have.
            """
            try:
                await until(lambda: is_done() or message.lost.is_set())
            except asyncio.CancelledError:
                for event in events if message.lost.is_set() else []:
                    self.emit(event)
                raise

        async def handle(message: sdk.Message) -> None:
            self.emit(
                "message",
                data=encoded(message.value),
                attempt=message.attempt,
                token=message.token,
            )
            if mode == "gate":
                await until_lost(message, ["aborted"], lambda: self.id in finished)
            elif mode == "stubborn":
                await until_lost(message, ["told", "dropped"])
                await self.work_on()
            elif mode == "fail" or (mode == "fail-first" and message.attempt == 1):
                raise ValueError("refused")
            if message.lost.is_set():
                self.emit("aborted")
                if mode != "stubborn":
                    raise sdk.LockLost("aborted")

        made[self.id] = await result(
            start(
                handler=as_handler(handle),
                on_error=lambda error: self.emit("on_error", message=str(error)),
                **options,
            )
        )
        self.emit("working")

    async def work_on(self) -> None:
        """Behave like a function that ignores its stop signal."""
        self.emit("told")
        try:
            await until(lambda: self.id in finished)
        except asyncio.CancelledError:
            self.emit("dropped")
            raise

    async def finish(self) -> None:
        finished.add(self.id)

    async def stop(self, **options: Any) -> None:
        await self.emit_after("stopped", made[self.id].stop(**options))

    async def config(
        self,
        set: str,
        model: bool | str = False,
        health: bool = False,
        gate: str | None = None,
        **options: Any,
    ) -> None:
        def is_gated() -> bool:
            return gate is not None and Path(gate).exists()

        async def apply(current: Any) -> None:
            values = values_of(current)
            if values.get("block"):
                self.emit("blocked")
                await until(lambda: not is_gated())
            if values.get("refuse"):
                raise ValueError(f"refused {values.get('password', '')}".strip())
            self.emit("applied", values=values)

        def check() -> None:
            if is_gated():
                raise ValueError("sick")

        made[self.id] = await result(
            self.q.config(
                set,
                model=MODELS[model],
                apply=as_handler(apply),
                health=check if health else None,
                **options,
            )
        )
        await self.settings("ready")

    async def settings(self, kind: str = "settings") -> None:
        settings = made[self.id]
        self.emit(
            kind,
            stale=settings.is_stale,
            version=settings.version,
            values=values_of(settings.current),
        )

    async def setting(self, key: str) -> None:
        self.emit("setting", value=made[self.id].current.get(key))

    async def crash(self) -> None:
        with suppress(ValueError):
            if USES_THREADS:
                with self.q:
                    raise ValueError("crashed")
            async with self.q:
                raise ValueError("crashed")
        self.emit("closed")

    async def publish(self, set: str, values: Any, **options: Any) -> None:
        version = await result(self.q.publish(set, values, **options))
        self.emit("published", version=version)

    async def kv_get(self, key: str) -> None:
        if entry := await result(self.q.kv.get(key)):
            self.emit("entry", data=encoded(entry.value), revision=entry.revision)
        else:
            self.emit("entry", data=None)

    async def kv_put(
        self, key: str, data: str, fence: str = "", **options: Any
    ) -> None:
        call = self.q.kv.put(key, b64decode(data), fence=made.get(fence), **options)
        self.emit("written", revision=await result(call))

    async def kv_delete(self, key: str) -> None:
        await self.emit_after("done", self.q.kv.delete(key))

    async def kv_watch(self, prefix: str) -> None:
        await for_each(
            self.q.kv.watch(prefix),
            lambda change: self.emit(
                "change", key=change.key, data=encoded(change.value)
            ),
        )


def main_with_threads() -> None:
    for line in sys.stdin:
        command = Command(json.loads(line))
        threading.Thread(target=run_to_end, args=[command.run()], daemon=True).start()


async def main_with_asyncio() -> None:
    while line := await asyncio.to_thread(sys.stdin.readline):
        command = Command(json.loads(line))
        tasks.setdefault(command.id, []).append(asyncio.create_task(command.run()))


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    if USES_THREADS:
        main_with_threads()
    else:
        asyncio.run(main_with_asyncio())
