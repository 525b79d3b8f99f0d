"""The client for threads and gevent."""

import os
import ssl
from collections.abc import Callable, Generator, Iterable, Mapping
from typing import Any, TypeVar, overload

from ._core.base.diagnostics import OnError
from ._core.base.endpoints import relative_path
from ._core.base.runtime import Runtime
from ._core.base.thread_runtime import ThreadRuntime
from ._core.claims.hold import lock_target, sorted_lock_targets
from ._core.recipes import fork
from ._core.recipes.config.applier import Subscription
from ._core.recipes.consumer import Work
from ._core.recipes.schedule import Schedule
from .barrier import AsyncBarrier, Barrier
from .base_client import BaseClient
from .config import Settings, _Follower, _publish
from .counter import AsyncCounter, Counter
from .election import AsyncElection, Election
from .errors import LockHeld
from .group import AsyncGroup, Group
from .handle import Held, HeldLocks
from .kv import KV, AsyncKV
from .lock import AsyncReadWriteLock, AsyncSemaphore, Lock, ReadWriteLock, Semaphore
from .queue import AsyncQueue, Handler, Queue
from .raw import Response, StreamEvent
from .worker import AsyncWorker, Worker

T = TypeVar("T")


class Quorate(BaseClient):
    """The client for threads and gevent. One is enough for a process.

    `BaseClient` describes the options. Each call that sends a request can raise
    `Unavailable`, `Problem`, `Closed` and `ssl.SSLCertVerificationError`. Inside an
    event loop, a call that would wait for other clients raises `RuntimeError`.

        with Quorate() as q, q.lock("nightly") as held:
            pay_invoices(held.token)
    """

    def lock(
        self,
        name: str,
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
        meta: Mapping[str, Any] | None = None,
    ) -> Lock[Held]:
        """Returns a lock, which a `with` block takes and releases.

        Without a block, write `held = q.lock(name).acquire()` and `held.release()`.
        Locks are not reentrant: a holder that takes its lock again waits for itself.

        Args:
            name: Any text that is not empty.
            wait: The longest wait in seconds; 0 tries once. None also waits through
                an outage.
            hold_at_most: Seconds after which the lock is lost. The holder then has a
                third of the TTL to stop and release, before the client does so.
            meta: JSON that others see beside the holder, up to 4096 bytes.

        Raises:
            LockHeld: The lock was not free within `wait`.
            Unavailable: No member responded within `wait` + 1 s, or at least 3 s.
            RuntimeError: This thread runs an event loop, and `wait` is not 0.
        """
        plan = self._context.plan([lock_target(name, meta)], wait, hold_at_most)
        return Lock(self._runtime, plan, Held)

    def try_lock(
        self,
        name: str,
        *,
        hold_at_most: float | None = None,
        meta: Mapping[str, Any] | None = None,
    ) -> Held | None:
        """Takes a lock now, or returns None if it is taken. See `lock`."""
        try:
            return self.lock(
                name, wait=0, hold_at_most=hold_at_most, meta=meta
            ).acquire()
        except LockHeld:
            return None

    def locks(
        self,
        names: Iterable[str],
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
    ) -> Lock[HeldLocks]:
        """As `lock`, for several locks. Each has its own token.

        It takes them in the byte order of their names, so two calls cannot deadlock.
        `wait` counts for all together. After an error, the caller holds none.
        """
        plan = self._context.plan(sorted_lock_targets(names), wait, hold_at_most)
        return Lock(self._runtime, plan, HeldLocks)

    def rw_lock(self, name: str) -> ReadWriteLock:
        """Returns the read-write lock of this name."""
        return ReadWriteLock(self._runtime, AsyncReadWriteLock(self._context, name))

    def semaphore(self, name: str, limit: int) -> Semaphore:
        """Returns the semaphore of this name. Only a new one gets this `limit`."""
        return Semaphore(self._runtime, AsyncSemaphore(self._context, name, limit))

    def election(self, name: str) -> Election:
        """Returns the election of this name."""
        return Election(self._runtime, AsyncElection(self._context, name))

    def barrier(self, name: str, *, ttl: float | None = None) -> Barrier:
        """Returns the barrier with this name.

        Args:
            name: Include the run or version, because a round stays open once it opens.
            ttl: If an arrival or an abort creates the barrier, it's deleted this many
                seconds later. By default it's kept forever.
        """
        return Barrier(self._runtime, AsyncBarrier(self._context, name, ttl))

    def counter(self, name: str) -> Counter:
        """Returns the counter of this name."""
        return Counter(self._runtime, AsyncCounter(self._context, name))

    def group(self, name: str) -> Group:
        """Returns the group of this name."""
        return Group(self._runtime, AsyncGroup(self._context, name))

    def queue(self, name: str) -> Queue:
        """Returns the queue of this name."""
        return Queue(self._runtime, AsyncQueue(self._context, name))

    @overload
    def every(
        self,
        name: str,
        cron: str,
        handler: Handler,
        *,
        time_zone: str = "UTC",
        max_attempts: int | None = 20,
        timeout: float | None = None,
        on_error: OnError | None = None,
    ) -> Worker: ...

    @overload
    def every(
        self,
        name: str,
        cron: str,
        *,
        time_zone: str = "UTC",
        max_attempts: int | None = 20,
        timeout: float | None = None,
        on_error: OnError | None = None,
    ) -> Callable[[Handler], Handler]: ...

    def every(
        self,
        name: str,
        cron: str,
        handler: Handler | None = None,
        *,
        time_zone: str = "UTC",
        max_attempts: int | None = 20,
        timeout: float | None = None,
        on_error: OnError | None = None,
    ) -> Worker | Callable[[Handler], Handler]:
        """Runs a job at fixed times, once for all clients that use this name.

        Without `handler`, it is a decorator:

            @q.every("invoices", "0 3 * * *", time_zone="Europe/Berlin")
            def invoices(tick): ...

        `cron` is as in crontab(5), with optional seconds first. `time_zone` is an
        IANA name. The other options are those of `Queue.work`. The default of 20
        attempts retries a failing job for about an hour.

        Raises:
            Problem: A member rejected the schedule. In an outage the call succeeds,
                and the client keeps trying.
        """

        def start(handler: Handler) -> Worker:
            work = Work(handler, 1, max_attempts, timeout, on_error)
            schedule = Schedule(self._context, name, cron, time_zone, work)
            self._runtime.run(schedule.store_and_start())
            return Worker(self._runtime, AsyncWorker(schedule))

        def decorate(handler: Handler) -> Handler:
            start(handler)
            return handler

        return decorate if handler is None else start(handler)

    @overload
    def config(
        self,
        name: str,
        *,
        model: type[T],
        apply: Callable[[T], object] | None = None,
        health: Callable[[], object] | None = None,
        apply_timeout: float = 60,
        secrets: bool = False,
        cache: str | os.PathLike[str] | None = None,
    ) -> Settings[T]: ...

    @overload
    def config(
        self,
        name: str,
        *,
        apply: Callable[[Mapping[str, Any]], object] | None = None,
        health: Callable[[], object] | None = None,
        apply_timeout: float = 60,
        secrets: bool = False,
        cache: str | os.PathLike[str] | None = None,
    ) -> Settings[Mapping[str, Any]]: ...

    def config(
        self,
        name: str,
        *,
        model: type[Any] | None = None,
        apply: Callable[[Any], object] | None = None,
        health: Callable[[], object] | None = None,
        apply_timeout: float = 60,
        secrets: bool = False,
        cache: str | os.PathLike[str] | None = None,
    ) -> Settings[Any]:
        """Reads a configuration, and follows its releases until the client closes.

        Call it once, at the start:

            settings = q.config("shop/prod", model=Shop)
            settings.current.pool_size

        Args:
            name: The application and the environment.
            model: A dataclass or a pydantic model. The item `pool.size` fills the
                field `pool_size`, or `size` in a nested `pool`. `"8080"` is a number
                too, and `"30s"` a `timedelta`.
            apply: Gets the first release, and then the newest one after each change.
                Calls never overlap. If it raises, the old values stay, and a rollout
                counts a failure.
            health: Tells whether the service works. It fails by raising, or by
                returning `False`. The client reports a release as applied only after
                a pass. It calls the function in the background, each second until
                then, and for as long as the release is in a rollout. After the first
                pass, failures that add up to 10 s fail the release, and each pass takes
                0.1 s off that sum. `config` does not wait for it.
            apply_timeout: The seconds for `apply` and the first pass of `health`.
                After them, the client reports a failure, also to `on_error`. It
                cancels nothing, but a rollout keeps the failure after a late success.
            secrets: Reads secrets too. Reports then omit the text of errors, which
                could quote one.
            cache: A file for the last accepted live release, without secrets. A start
                uses it if no member has a current or a newer release within 3 s, or
                if the member's release is refused. With a token, the client needs an
                explicit namespace.

        Raises:
            ConfigError: A field is missing, has a wrong type, or is a hidden secret.
            Problem: With `config-not-found`, there is no release yet.
        """
        subscription = Subscription(
            name, model, apply, health, apply_timeout, secrets, cache
        )
        return self._runtime.run(
            _Follower(self._context, subscription).load_and_start()
        )

    def publish(
        self,
        name: str,
        changes: Mapping[str, Any],
        *,
        message: str | None = None,
        rollout: Mapping[str, Any] | None = None,
    ) -> int:
        """Publishes the live release with changes, and returns the new version.

        Args:
            name: The configuration, such as `shop/prod`.
            changes: New values by key. None deletes an item, and a `timedelta` is
                stored as text such as `"45s"`.
            message: A description for people.
            rollout: Sends the release to the named canaries first and then to every
                client, rolling it back if either stage fails. Takes the same fields as
                the REST API, such as `{"canaries": ["shop-canary-*"], "bake": "5m"}`.

        Raises:
            Problem: For example `schema-violation` or `rollout-active`.
        """
        return self._runtime.run(
            _publish(self._context, name, changes, message, rollout)
        )

    @property
    def kv(self) -> KV:
        """Keys and watches."""
        return KV(self._runtime, AsyncKV(self._context))

    def request(
        self,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
        *,
        wait: float = 0,
    ) -> Response:
        """Sends any other request of the REST API, with retries and failover.

        A write is resent after an unknown outcome only if it goes to `/v1` with an
        `Idempotency-Key`. Others then raise `Unavailable` with `outcome_unknown`.

        Args:
            method: The HTTP method. A POST in a namespace gets an `Idempotency-Key`.
            path: `queues/emails` and `/v1/queues/emails` are both in the client's
                namespace.
            body: Bytes stay as they are, text becomes UTF-8, and all else JSON.
            headers: Further headers.
            wait: For a long poll, the seconds that its path or body asks for.
        """
        return self._runtime.run(self._request(method, path, body, headers, wait))

    def events(self, path: str) -> Generator[StreamEvent, None, None]:
        """Follows a stream such as `locks/job/events`, until the client closes."""
        return self._runtime.iterate(self._channel.events(relative_path(path)))

    def close(self, drain: float = 15) -> None:
        """Takes no new work, waits for running work, and releases everything.

        It waits up to `drain` seconds for handlers, leaders, and the release of each
        handle, also of the caller's own. Waiting calls raise `Closed`, and only
        handlers and leaders can take further locks.

        It sets `lost` of leaders at once, and of other holders when the drain is over.
        All then have one more second. The lock of a holder that still works stays taken
        until its release or the end of the TTL, so that the holder has time to stop.

        A release that is being applied gets up to 3 s, and so does the last report,
        because a rollout counts a client that leaves without a result as failed.
        """
        self._runtime.run(self._context.close(drain))

    def __enter__(self) -> "Quorate":
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self._runtime.run(self._context.close(cause=error))

    def _create_runtime(self, tls: ssl.SSLContext | None) -> Runtime:
        self._runtime = ThreadRuntime(tls)
        return self._runtime

    def _set_up(self) -> None:
        fork.register(self._runtime, self._context)
