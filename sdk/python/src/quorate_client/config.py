"""Live configuration."""

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Generic, TypeVar

from ._core.binding import bind, check_model, hidden_secret
from ._core.cache import Cache, Release
from ._core.context import Context
from ._core.diagnostics import log
from ._core.endpoints import segment, with_query
from ._core.report import Reporter
from ._core.retry import POLL_SECONDS, SHORTEST_CALL_SECONDS
from ._core.runtime import clock
from ._core.service import Service
from ._core.transport import Request
from ._core.values import fields, format_duration
from .errors import ConfigError, QuorateError, Unavailable

T = TypeVar("T")


class Settings(Mapping[str, Any], Generic[T]):
    """The newest release that the program has accepted. It changes by itself.

    `settings["pool.size"]` reads one item. To read several from the same release,
    use `settings.current`. In a test, write `Settings(Shop(pool_size=5))`.
    """

    def __init__(self, current: T, version: int = 0) -> None:
        values = dict(current) if isinstance(current, Mapping) else {}
        self._state = (current, Release(version, values, []))

    @property
    def current(self) -> T:
        """The release as an instance of the model, or else as a read-only mapping."""
        return self._state[0]

    @property
    def version(self) -> int:
        """The number of the release."""
        return self._state[1].version

    def __getitem__(self, key: str) -> Any:
        release = self._state[1]
        if key not in release.values and key in release.secrets:
            raise hidden_secret(key)
        return release.values[key]

    def __contains__(self, key: object) -> bool:
        return key in self._state[1].values

    def __iter__(self) -> Iterator[str]:
        return iter(self._state[1].values)

    def __len__(self) -> int:
        return len(self._state[1].values)

    def __repr__(self) -> str:
        return f"<Settings version={self.version} keys={list(self)}>"


@dataclass(frozen=True)
class _Subscription:
    """The arguments of `config`."""

    name: str
    model: type[Any] | None
    apply: Callable[[Any], object] | None
    secrets: bool
    cache: str | os.PathLike[str] | None
    client_labels: Mapping[str, str]


class _Follower(Service):
    """Applies each release of a configuration."""

    def __init__(self, context: Context, subscription: _Subscription) -> None:
        self._path = _path_of(subscription.name)
        super().__init__(context, self._path)
        if subscription.apply:
            context.runtime.check_callable(subscription.apply)
        if subscription.model:
            check_model(subscription.model)
        self._subscription = subscription
        source = f"{context.options.base}/{self._path}"
        self._cache = Cache(subscription.cache, source) if subscription.cache else None
        self._reporter = Reporter(context, self._path, subscription.client_labels)
        self._settings = Settings[Any](None)
        self._etag: str | None = None
        self._fetched_version = 0

    async def load_and_start(self) -> Settings[Any]:
        try:
            await self._load()
        except Exception:
            await self._report_failed_start()
            raise
        self.start()
        self._reporter.start()
        return self._settings

    async def step(self) -> None:
        release = await self._fetch(
            self.context.deadline() + POLL_SECONDS, POLL_SECONDS
        )
        if release:
            try:
                await self._accept(release)
            except Exception as error:
                self._report_refusal(release, error)

    def resume_after_fork(self) -> None:
        result = self._reporter.result
        self._reporter = Reporter(
            self.context, self._path, self._subscription.client_labels
        )
        self._reporter.result = result
        if result["version"] != self._fetched_version:
            self._etag = None  # The fork came while the parent applied a release.
        self.start()
        self._reporter.start()

    async def _load(self) -> None:
        cached = (
            await self.context.runtime.offload(self._cache.load)
            if self._cache
            else None
        )
        release = await self._fetch_or_apply(cached)
        if not release:
            return
        try:
            await self._accept(release)
        except Exception as error:
            if not cached or await self._try_apply(cached):
                self._reporter.record(release.version, error)
                raise
            self._report_refusal(release, error)

    async def _fetch_or_apply(self, cached: Release | None) -> Release | None:
        """Returns the live release, or None if the cached one had to be applied."""
        deadline = self.context.deadline()
        if not cached:
            return await self._fetch(deadline)
        with suppress(Unavailable):
            return await self._fetch(min(clock() + SHORTEST_CALL_SECONDS, deadline))
        if not (refusal := await self._try_apply(cached)):
            return None
        try:
            return await self._fetch(deadline)
        except Unavailable as error:
            raise ConfigError(
                f"cannot start from the cache: {refusal}; {error}"
            ) from error

    async def _try_apply(self, cached: Release) -> Exception | None:
        try:
            await self._apply(cached)
        except Exception as error:
            return error
        log.warning(
            "%s: starting with release %d from the cache", self._path, cached.version
        )
        self._reporter.record(cached.version)
        return None

    async def _fetch(self, deadline: float, poll: float = 0) -> Release | None:
        subscription = self._subscription
        labels = ",".join(
            f"{name}:{value}" for name, value in subscription.client_labels.items()
        )
        # Only the full view tells which of the revealed values are secrets.
        view = {"secrets": "reveal", "view": "full"} if subscription.secrets else {}
        path = with_query(
            self._path,
            client=self._reporter.name,
            client_labels=labels or None,
            wait=format_duration(poll or None),
            **view,
        )
        headers = {"if-none-match": self._etag} if self._etag else None
        response = await self.context.send(
            Request("GET", path, None, headers, poll=poll), deadline
        )
        if response.status == 304:
            return None
        document = response.json()
        revealed = [
            key for key, item in document.get("items", {}).items() if item.get("secret")
        ]
        self._etag = response.headers["etag"]
        self._fetched_version = document.get("version") or 0
        return Release(
            self._fetched_version,
            document["values"],
            sorted({*document.get("secrets", ()), *revealed}),
        )

    async def _accept(self, release: Release) -> None:
        await self._apply(release)
        self._reporter.record(release.version)
        if self._cache:
            await self.context.runtime.offload(self._cache.store, release)

    async def _apply(self, release: Release) -> None:
        subscription = self._subscription
        if subscription.model:
            current = bind(subscription.model, release.values, release.hidden)
        elif subscription.secrets and release.hidden:
            raise hidden_secret(", ".join(release.hidden))
        else:
            current = MappingProxyType(release.values)
        if subscription.apply:
            await self.context.runtime.call(subscription.apply, current)
        self._settings._state = (current, release)

    def _report_refusal(self, release: Release, error: Exception) -> None:
        self._reporter.record(release.version, error)
        self.context.hooks.report(
            f"{self._path}: refused release {release.version}", error
        )

    async def _report_failed_start(self) -> None:
        try:
            if self._reporter.result:
                with suppress(QuorateError):
                    await self._reporter.send(clock() + SHORTEST_CALL_SECONDS)
        finally:
            await self._reporter.finish()


async def _publish(
    context: Context,
    name: str,
    changes: Mapping[str, Any],
    message: str | None,
    rollout: Mapping[str, Any] | None,
) -> int:
    body = fields(changes=dict(changes), message=message, rollout=rollout)
    return int(
        (await context.call("POST", f"{_path_of(name)}/releases", body))["version"]
    )


def _path_of(name: str) -> str:
    parts = name.split("/")
    if len(parts) != 2:
        raise ValueError(f"a configuration is named like 'shop/prod', not {name!r}")
    return f"configs/{segment(parts[0])}/{segment(parts[1])}"
