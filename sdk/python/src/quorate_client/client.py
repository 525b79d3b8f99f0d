"""Provide the client for applications that use threads or gevent."""

import os
import ssl
from collections.abc import Callable, Collection, Generator, Iterable, Mapping
from typing import Any, overload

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


class Quorate(BaseClient):
    """A client for applications that use threads or gevent.

    You only need one client per process. See `BaseClient` for the options.

        with Quorate() as q, q.lock("nightly") as held:
            pay_invoices(held.token)

    Any call that sends a request may raise `Unavailable`, `Problem`, `Closed`, or
    `ssl.SSLCertVerificationError`. Inside an event loop, calls that would wait for
    other clients raise `RuntimeError`.
    """

    def lock(
        self,
        name: str,
        *,
        wait: float | None = None,
        hold_at_most: float | None = None,
        meta: Mapping[str, Any] | None = None,
    ) -> Lock[Held]:
        """Return a lock that a `with` statement acquires and releases.

        To manage the lock yourself, call `held = q.lock(name).acquire()` and later
        `held.release()`. The lock isn't reentrant, so acquiring it again while you hold
        it will deadlock.

        Args:
            name: The lock name, which can be any non-empty string.
            wait: How many seconds to wait for the lock. Use 0 to try only once, or None
                to wait indefinitely, even through outages.
            hold_at_most: How many seconds the lock can be held before it's treated as
                lost. The holder then has a third of the TTL to stop and release the
                lock. After that, the client releases it automatically.
            meta: Up to 4,096 bytes of JSON that other clients can see alongside the
                holder.

        Raises:
            LockHeld: The lock wasn't acquired within `wait` seconds.
            Unavailable: No member responded within `wait` plus one second, or 3 seconds
                if that's longer.
            RuntimeError: This thread is running an event loop and `wait` isn't 0.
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
        """Acquire a lock without waiting, or return None if it's held. See `lock`."""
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
        """Like `lock`, but for acquiring several locks together.

        Each lock has its own fencing token. The locks are acquired in byte order of
        their names, so two calls can't deadlock with each other. `wait` is the total
        time for all of them, and if there's an error, none of them remains held.
        """
        plan = self._context.plan(sorted_lock_targets(names), wait, hold_at_most)
        return Lock(self._runtime, plan, HeldLocks)

    def rw_lock(self, name: str) -> ReadWriteLock:
        """Return the read-write lock called `name`."""
        return ReadWriteLock(self._runtime, AsyncReadWriteLock(self._context, name))

    def semaphore(self, name: str, limit: int) -> Semaphore:
        """Return the semaphore called `name`, which has `limit` permits."""
        return Semaphore(self._runtime, AsyncSemaphore(self._context, name, limit))

    def election(self, name: str) -> Election:
        """Return the election called `name`."""
        return Election(self._runtime, AsyncElection(self._context, name))

    def barrier(self, name: str, *, ttl: float | None = None) -> Barrier:
        """Return the barrier called `name`.

        Args:
            name: The barrier name. Include the run or version in it, because a round
                stays open once it has opened.
            ttl: If an arrival or abort creates the barrier, it's deleted this many
                seconds later. By default, it's kept forever.
        """
        return Barrier(self._runtime, AsyncBarrier(self._context, name, ttl))

    def counter(self, name: str) -> Counter:
        """Return the counter called `name`."""
        return Counter(self._runtime, AsyncCounter(self._context, name))

    def group(self, name: str) -> Group:
        """Return the group called `name`."""
        return Group(self._runtime, AsyncGroup(self._context, name))

    def queue(self, name: str) -> Queue:
        """Return the queue called `name`."""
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
        """Run a job on a cron schedule.

        Each tick runs once across all the clients that use the same name. If you leave
        out `handler`, this returns a decorator:

            @q.every("invoices", "0 3 * * *", time_zone="Europe/Berlin")
            def invoices(tick): ...

        `cron` uses the crontab(5) format, with an optional leading field for seconds,
        and `time_zone` is an IANA name. The other options are the same as for
        `Queue.work`. The default of 20 attempts allows for about an hour of retries.

        Raises:
            Problem: A member rejected the schedule. During an outage, the call succeeds
                instead, and the client keeps retrying.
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
    def config[T](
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
        """Load a configuration and keep it up to date until the client closes.

        Call this once at startup:

            settings = q.config("shop/prod", model=Shop)
            settings.current.pool_size

        Args:
            name: The application and environment, such as `shop/prod`.
            model: A dataclass or pydantic model. The item `pool.size` fills either a
                `pool_size` field or the `size` field of a nested `pool`. `"8080"` is
                accepted as a number, and `"30s"` as a `timedelta`.
            apply: A function that receives the first release, and then the latest
                release after each change. Calls never overlap. If it raises an
                exception, the old values are kept and the rollout counts a failure.
            health: A health check for your service, which fails by raising an exception
                or returning `False`. A release is only reported as applied once the
                check passes. The check runs in the background every second until then,
                and keeps running for as long as the release is part of a rollout. Once
                the check has passed, the release fails if later failures add up to 10
                seconds. Each passing check takes 0.1 seconds off that total. `config`
                doesn't wait for the check.
            apply_timeout: How many seconds `apply` and the first successful `health`
                check may take in total. After that, the client reports a failure and
                also passes it to `on_error`. Nothing is canceled, but the rollout still
                counts the failure even if the release succeeds later.
            secrets: Whether to read secrets too. If so, reports omit error messages,
                since those could contain a secret. If not, a release is rejected when
                it turns one of the application's items into a secret.
            cache: A file in which to store the last accepted live release, without its
                secrets. At startup, the client waits up to 3 seconds for a member to
                supply a release that's up to date or newer than the cached one. It
                falls back to the cache if no such release arrives, or if the member's
                release is rejected. If you use an access token, you must also set the
                namespace explicitly. The client logs a warning if the application needs
                a secret, since the cache can't start it.

        Raises:
            ConfigError: A field is missing, has the wrong type, or is a hidden secret.
            Problem: The code is `config-not-found` if there's no release yet.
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
        secret: Collection[str] = (),
        allow_exposed: bool = False,
    ) -> int:
        """Publish `changes` on top of the live release, and return the new version.

        Args:
            name: The configuration name, such as `shop/prod`.
            changes: The new value for each key, or None to delete the key. A
                `timedelta` is stored as a string like `"45s"`.
            message: A human-readable description of the release.
            rollout: A plan for sending the release to the named canaries first and then
                to all clients, rolling it back if either stage fails. It has the same
                fields as in the REST API, for example
                `{"canaries": ["shop-canary-*"], "bake": "5m"}`.
            secret: The keys in `changes` to store as secrets.
            allow_exposed: Whether a key may become secret with a value that an earlier
                release shows. By default, that fails with `secret-exposed`.

        Raises:
            Problem: The release was rejected, for example with `schema-violation` or
                `rollout-active`.
        """
        return self._runtime.run(
            _publish(
                self._context, name, changes, message, rollout, secret, allow_exposed
            )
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
        """Send an arbitrary REST request, with retries and failover.

        If the outcome of a write is unknown, the client only retries `/v1` requests
        that have an `Idempotency-Key`. For any other write, it raises `Unavailable`
        with `outcome_unknown` set.

        Args:
            method: The HTTP method. A namespaced POST gets an `Idempotency-Key`
                automatically.
            path: The request path. Both `queues/emails` and `/v1/queues/emails` are
                resolved within the client's namespace.
            body: The request body. Bytes are sent as they are, a string is encoded as
                UTF-8, and anything else is sent as JSON.
            headers: Any extra headers to send.
            wait: For a long poll, the wait time in seconds that you specified in the
                path or body.
        """
        return self._runtime.run(self._request(method, path, body, headers, wait))

    def events(self, path: str) -> Generator[StreamEvent]:
        """Subscribe to a stream, such as `locks/job/events`, until the client
        closes.
        """
        return self._runtime.iterate(self._channel.events(relative_path(path)))

    def close(self, drain: float = 15) -> None:
        """Stop taking new work, wait for running work, and release everything.

        This waits up to `drain` seconds for handlers and leaders to finish and for
        every handle to be released, including the caller's own. Calls that are waiting
        raise `Closed`, and only handlers and leaders can still acquire locks.

        `lost` is set immediately for leaders, and at the end of the drain period for
        other holders. All of them then get one more second. If a holder is still
        working after that, its lock stays held until it's released or the TTL expires,
        which gives the holder time to stop.

        A configuration release that's being applied gets up to 3 seconds to finish, and
        the final report also gets up to 3 seconds. That's because a rollout counts a
        client as failed if it leaves without reporting a result.
        """
        self._runtime.run(self._context.close(drain))

    def __enter__(self) -> Quorate:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self._runtime.run(self._context.close(cause=error))

    def _create_runtime(self, tls: ssl.SSLContext | None) -> Runtime:
        self._runtime = ThreadRuntime(tls)
        return self._runtime

    def _set_up(self) -> None:
        fork.register(self._runtime, self._context)
        self._runtime.locked(self._context.lookout.start)
