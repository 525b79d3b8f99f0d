"""Hands the latest release to the application and reports the outcome.

Calls to `apply` never overlap, since a late one could undo a rollback. When a call
times out, we report the failure but keep waiting for it to return.
"""

import os
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Any

from ....errors import Closed
from ...base.diagnostics import log
from ...base.runtime import Event, Runtime, clock
from ...base.values import capped, check_seconds
from ..context import Context
from ..service import Service
from .binding import bind, check_model
from .cache import Cache
from .health import HealthChecks
from .release import Release
from .report import Reporter
from .untyped import to_mapping


@dataclass(frozen=True)
class Subscription:
    """The arguments passed to `config`."""

    name: str
    model: type[Any] | None
    apply: Callable[[Any], object] | None
    health: Callable[[], object] | None
    apply_timeout: float
    secrets: bool
    cache: str | os.PathLike[str] | None

    def check(self, runtime: Runtime) -> None:
        for function in (self.apply, self.health):
            if function is not None:
                runtime.check_callable(function)
        if self.model:
            check_model(self.model)
        check_seconds(apply_timeout=self.apply_timeout)
        if not self.apply_timeout:
            raise ValueError("apply_timeout must be positive")


class Applier(Service):
    """Applies releases, calling `swap(current, release)` for each one that's accepted.

    `current` is the application's view of the release, either a model or a mapping. A
    rejection (`refusal` in the code) is an exception from binding or from `apply`. This
    class's methods return the exception instead of raising it.
    """

    stops_last = True

    def __init__(
        self,
        context: Context,
        path: str,
        subscription: Subscription,
        swap: Callable[[Any, Release], None],
    ) -> None:
        super().__init__(context.channel, context.services, path)
        self.reporter = Reporter(
            context,
            path,
            has_health_check=bool(subscription.health),
            redacts=subscription.secrets,
        )
        self._subscription = subscription
        self._swap = swap
        cache = subscription.cache
        self._cache = Cache(cache, self.channel.options, path) if cache else None
        self._newest = Release()
        # The last release delivered to the application, whether it was accepted or
        # rejected.
        self._last = self._newest
        self._is_refused = False
        self._running_version = 0
        # The keys that had values in the last accepted release, or else in the cache.
        self._keys_in_use: set[str] = set()
        self._has_warned_about_cache = False
        self._checks: HealthChecks | None = None
        self._changed = Event(self.channel.runtime)

    def offer(self, release: Release) -> None:
        """Offer a release, superseding any that the application hasn't picked up
        yet.
        """
        if release.replaces(self._newest):
            self._newest = release
            self._changed.notify()

    async def step(self) -> None:
        await self._changed.wait_for(
            lambda: self._newest is not self._last and not self.channel.is_draining
        )
        if refusal := await self.take_newest():
            self.log_refusal(refusal)

    async def take_newest(self) -> Exception | None:
        """Apply the latest release if it has changed, and return the rejection, if
        any.
        """
        release = self._newest
        if self.channel.is_draining:
            raise Closed("the client is closed")
        if self._needs_apply(release) and release.in_rollout and not release.is_stale:
            # The previous release's health check would overwrite the announcement.
            self._stop_checks()
            await self.reporter.announce(release.version)
            if not self._newest.has_content_of(release):
                # The release was superseded while we were announcing it. Apply its
                # replacement even if that's just the previous release again. Otherwise,
                # the report would be stuck at `applying`.
                self._last = Release()
                return None
        return await self._take(self._newest)

    async def load_cache(self) -> Release | None:
        if not self._cache:
            return None
        if cached := await self.channel.runtime.offload(self._cache.load):
            self._keys_in_use = set(cached.values)
        return cached

    async def start_from(self, cached: Release) -> Exception | None:
        """Apply a cached release. A rejection is returned rather than reported."""
        deadline = clock() + capped(self._subscription.apply_timeout)
        if refusal := await self._apply(cached, deadline):
            return refusal
        log.warning("%s: starting with cached release %d", self.subject, cached.version)
        # If the application rejected the member's release, the rollout still needs to
        # see that failure, so we don't report the cached release.
        if not self._is_refused:
            self._newest = self._last = cached
            self._report_applied(deadline)
        return None

    def log_refusal(self, error: Exception) -> None:
        subject = f"{self.subject}: failed to apply release {self._last.version}"
        self.channel.hooks.report(subject, error)

    async def abort_start(self) -> None:
        """Flush the final report after a failed startup, so the rollout hears about
        it.
        """
        self._stop_checks()
        try:
            await self.reporter.flush()
        finally:
            self.reporter.stop_intake()

    def stop_intake(self) -> None:
        self._stop_checks()
        super().stop_intake()

    async def report_failure(self, error: BaseException) -> None:
        self.stop_intake()
        # A release that's still being applied may have caused the failure.
        version = max(self._running_version, self.reporter.result.get("version", 0))
        self.reporter.record_failure(version, cause=error)
        await self.reporter.flush()

    def resume_after_fork(self) -> None:
        self.reporter = self.reporter.for_child()
        self._checks = None
        result = self.reporter.result
        if result.get("version") != self._last.version or (
            result["status"] == "applying"
        ):
            # The parent didn't have a result yet, so the child applies the release
            # again.
            self._last = replace(self._last, version=0)
        elif self._running_version == self._last.version and not self._is_refused:
            self._report_applied(clock() + capped(self._subscription.apply_timeout))
        # A release that was pending at the time of the fork may have been withdrawn
        # since.
        self._newest = self._last
        self.start()
        self.reporter.start()

    def _needs_apply(self, release: Release) -> bool:
        """Return whether there's a new release to apply.

        Version 0 means there is no release, so the application keeps its current
        values.
        """
        return bool(release.version) and not release.has_content_of(self._last)

    async def _take(self, release: Release) -> Exception | None:
        needs_apply = self._needs_apply(release)
        before, self._last = self._last, release
        if needs_apply or not release.version:
            self._stop_checks()
        if needs_apply:
            if release.is_stale:
                log.warning(
                    "%s: member has no quorum; the release may be stale", self.subject
                )
            deadline = clock() + capped(self._subscription.apply_timeout)
            self.reporter.expects_result = True
            refusal = await self._apply(release, deadline)
            if self.is_stopping:
                return None  # Don't overwrite the report from `report_failure`.
            self._is_refused = refusal is not None
            if refusal:
                self.reporter.record_failure(release.version, cause=refusal)
                return refusal
            self._report_applied(deadline)
            self._warn_if_cache_cannot_start(release)
        elif self._checks:
            self._checks.set_in_rollout(release.in_rollout)
        is_uncached = release.is_cacheable and (needs_apply or not before.is_cacheable)
        if self._cache and is_uncached and not self._is_refused:
            await self.channel.runtime.offload(self._cache.store, release)
        return None

    async def _apply(self, release: Release, deadline: float) -> Exception | None:
        """Bind the release, call `apply`, and swap in the values unless they're
        rejected.
        """
        runtime = self.channel.runtime
        release = deepcopy(release)  # The application may mutate the release.
        returned = Event(runtime)
        try:
            current = self._bind(release)
            if self._subscription.apply:
                runtime.spawn(self._report_if_late(release, returned, deadline))
                await runtime.call(self._subscription.apply, current)
        except Exception as error:
            return error
        finally:
            returned.set()
        self._running_version = release.version
        self._keys_in_use = set(release.values)
        self._swap(current, release)
        return None

    def _bind(self, release: Release) -> Any:
        if self._subscription.model:
            return bind(self._subscription.model, release)
        wants_secrets = self._subscription.secrets
        return to_mapping(release, self._keys_in_use, wants_secrets=wants_secrets)

    def _warn_if_cache_cannot_start(self, release: Release) -> None:
        has_secrets = self._subscription.secrets and release.secrets
        if not self._cache or not has_secrets or self._has_warned_about_cache:
            return
        try:
            self._bind(deepcopy(release.without_secrets()))
        except Exception as error:
            self._has_warned_about_cache = True
            log.warning(
                "%s: the cache can't start this service during an outage: %s",
                self.subject,
                error,
            )

    async def _report_if_late(
        self, release: Release, returned: Event, deadline: float
    ) -> None:
        if not await returned.wait(deadline) and not self.is_stopping:
            seconds = self._subscription.apply_timeout
            reason = f"the apply callback did not return within {seconds:g}s"
            self.reporter.record_failure(release.version, reason)
            self.reporter.log_failure(release.version, reason)

    def _report_applied(self, deadline: float) -> None:
        """Report the last release as applied, once any `health` check has passed."""
        subscription, release = self._subscription, self._last
        if not subscription.health:
            return self.reporter.record(release.version, "applied")
        self._checks = HealthChecks(
            self.reporter,
            release.version,
            subscription.health,
            subscription.apply_timeout,
        )
        self._checks.set_in_rollout(release.in_rollout)
        self._checks.start(deadline)

    def _stop_checks(self) -> None:
        if self._checks:
            self._checks.stop()
            self._checks = None
