"""Load a configuration and keep it up to date while the application runs."""

import json
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import aclosing, suppress
from datetime import timedelta
from typing import Any

from ._core.base.endpoints import segment, with_query
from ._core.base.retry import Backoff
from ._core.base.values import fields
from ._core.recipes.config.applier import Applier, Subscription
from ._core.recipes.config.hedged_read import HedgedRead
from ._core.recipes.config.node import hidden_secret
from ._core.recipes.config.release import Release
from ._core.recipes.context import Context
from ._core.recipes.service import Service
from ._core.transport.channel import STREAM_SILENCE_SECONDS
from ._core.transport.request import AttemptFailed, Request
from .errors import ConfigError, Problem, Unavailable


class Settings[T](Mapping[str, Any]):
    """The latest release that the application has accepted, updated automatically.

    Use `settings["pool.size"]` to read one item, or `settings.current` to read several
    items from the same release. In tests, you can create your own with
    `Settings(Shop(pool_size=5))`.
    """

    def __init__(self, current: T, version: int = 0) -> None:
        values = dict(current) if isinstance(current, Mapping) else {}
        self._state = (current, Release(version, values))
        self._is_stale = False
        # In a forked child process, the first read restarts the release stream.
        self._follow_fork: Callable[[], None] = lambda: None

    @property
    def current(self) -> T:
        """The current model instance, or a read-only mapping if there's no model."""
        return self._read()[0]

    @property
    def version(self) -> int:
        """The version of the current release."""
        return self._read()[1].version

    @property
    def is_stale(self) -> bool:
        """Whether there may be a newer release that the client hasn't seen.

        This is true while the client isn't connected to a member that has a quorum.
        """
        self._follow_fork()
        return self._is_stale

    def __getitem__(self, key: str) -> Any:
        release = self._read()[1]
        if key not in release.values and key in release.secrets:
            raise hidden_secret(key)
        return release.values[key]

    def __contains__(self, key: object) -> bool:
        return key in self._read()[1].values

    def __iter__(self) -> Iterator[str]:
        return iter(self._read()[1].values)

    def __len__(self) -> int:
        return len(self._read()[1].values)

    def __repr__(self) -> str:
        return f"<Settings version={self.version} keys={list(self)}>"

    def _read(self) -> tuple[T, Release]:
        self._follow_fork()
        return self._state

    def _swap(self, current: T, release: Release) -> None:
        self._state = (current, release)


class _Follower(Service):
    """Reads a configuration's releases without ever blocking on the application.

    Every event carries all the values of the latest release, so a client that
    reconnects never sees a release that was rolled back while it was disconnected.
    """

    def __init__(self, context: Context, subscription: Subscription) -> None:
        self._path = _path_of(subscription.name)
        super().__init__(context.channel, context.services, self._path)
        subscription.check(self.channel.runtime)
        self._subscription = subscription
        self._settings = Settings[Any](None)
        self._settings._is_stale = True
        self._settings._follow_fork = self.channel.runtime.follow_fork
        self._applier = Applier(context, self._path, subscription, self._settings._swap)
        self._backoff = Backoff()
        self._request = Request("GET", self._path, poll=STREAM_SILENCE_SECONDS)
        self._request.phase = "resuming"

    async def load_and_start(self) -> Settings[Any]:
        self._applier.reporter.start()
        try:
            await self._load()
            self._applier.start()
        except BaseException:
            await self._applier.abort_start()
            raise
        self.start()
        return self._settings

    async def step(self) -> None:
        try:
            with suppress(AttemptFailed):
                await self._read_stream()
        finally:
            self._settings._is_stale = True
        await self.channel.wait_to_reconnect(self._backoff)

    def resume_after_fork(self) -> None:
        self.start()

    async def _load(self) -> None:
        """Apply an up-to-date release or, failing that, the newest stale copy."""
        applier = self._applier
        cached = await applier.load_cache()
        cache_refusal = None
        read = HedgedRead(self.channel, self._path_with_query())
        with read.running():
            best = await read.wait_briefly()
            # Use the cache if no member responded, or if members only had an older
            # copy.
            if cached and (
                not best or (best.is_stale and best.revision < cached.revision)
            ):
                if not (cache_refusal := await applier.start_from(cached)):
                    return
                cached = None  # can't fall back to a rejected release
            try:
                release = await read.wait_for_any()
            except Unavailable as error:
                if not cache_refusal:
                    raise
                raise ConfigError(
                    f"failed to start from the cache: {cache_refusal}; {error}"
                ) from error
        self._offer(release)
        if refusal := await applier.take_newest():
            # The application rejected the member's release, so fall back to the cache.
            if not cached or await applier.start_from(cached):
                raise refusal
            applier.log_refusal(refusal)

    async def _read_stream(self) -> None:
        """Read releases from a single connection."""
        self._request.path = self._path_with_query("/events")
        async with aclosing(self.channel.transport.stream(self._request)) as events:
            async for event in events:
                if not event:
                    continue
                data = event.data
                if event.event == "problem":
                    raise Problem(data["detail"], data["code"], data["status"], data)
                if event.event in ("message", "stale"):
                    release = Release.of(data, is_stale=event.event == "stale")
                elif event.event == "absent":
                    release = Release(revision=data["revision"])
                else:
                    continue
                if not release.is_stale:
                    self._backoff.reset()
                self._offer(release)

    def _path_with_query(self, suffix: str = "") -> str:
        subscription = self._subscription
        # Only the full view tells us which of the revealed values are secrets.
        view = {"secrets": "reveal", "view": "full"} if subscription.secrets else {}
        return with_query(self._path + suffix, client=self.channel.options.name, **view)

    def _offer(self, release: Release) -> None:
        self._settings._is_stale = release.is_stale
        self._applier.offer(release)


async def _publish(
    context: Context,
    name: str,
    changes: Mapping[str, Any],
    message: str | None,
    rollout: Mapping[str, Any] | None,
    secret: Collection[str],
    allow_exposed: bool,
) -> int:
    if isinstance(secret, str | bool):
        raise TypeError('secret must be a list of keys, such as ["db.password"]')
    changes = {key: _to_json(key, value) for key, value in dict(changes).items()}
    body = fields(
        changes=changes,
        message=message,
        rollout=rollout,
        secret=list(secret) or None,
        allow_exposed=allow_exposed or None,
    )
    release = await context.channel.call("POST", f"{_path_of(name)}/releases", body)
    return int(release["version"])


def _to_json(key: str, value: object) -> object:
    try:
        return json.loads(json.dumps(value, default=_duration_text, allow_nan=False))
    except TypeError as error:
        raise TypeError(f"{key}: {error}") from None
    except ValueError as error:
        raise ValueError(f"{key}: {error}") from None


def _duration_text(value: object) -> str:
    """Format a `timedelta` so that the typed settings in every SDK can parse it."""
    if not isinstance(value, timedelta):
        raise TypeError(
            f"can't publish a value of type {type(value).__name__}: not JSON "
            "serializable"
        )
    if value < timedelta(0):
        raise ValueError(f"can't publish a negative duration: {value.total_seconds()}s")
    return f"{value.total_seconds():f}".rstrip("0").rstrip(".") + "s"


def _path_of(name: str) -> str:
    parts = name.split("/")
    if len(parts) != 2:
        raise ValueError(
            f"invalid configuration name {name!r}: expected app/environment, such as "
            "shop/prod"
        )
    return f"configs/{segment(parts[0])}/{segment(parts[1])}"
