package quorate.internal;

import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiFunction;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ConfigException;
import quorate.Handler;

/**
 * Passes the newest release to the application and reports the result.
 *
 * <p>Calls to the application never overlap, because a call that finished late could undo a
 * rollback. If a call exceeds its timeout, we report that but keep waiting for it.
 */
final class ConfigApplier<T> {
  record Versioned<T>(long version, T values) {}

  private static final Logger LOG = LoggerFactory.getLogger(ConfigApplier.class);

  private final ConfigContext context;

  /** Receives a new release, followed by the one that's in use. */
  private final BiFunction<Release, Release, T> binder;

  private final Handler<T> apply;
  private final Optional<ConfigCache> cache;
  private final Signal stop;
  private volatile Versioned<T> current;
  private volatile Release newest = Release.absent(0);
  private volatile CompletableFuture<Void> changed = new CompletableFuture<>();
  private volatile CompletableFuture<Void> idle = CompletableFuture.completedFuture(null);
  private volatile Optional<ReleaseHealth> checks = Optional.empty();

  /** The last release offered to the application, even if it was rejected. */
  private Release last = Release.absent(0);

  /** The last release that the application accepted, or else the cached one. */
  private Release inUse = Release.absent(0);

  private boolean isRefused;
  private boolean hasWarnedAboutCache;

  /** Resends the report for the last release. */
  private Runnable repeatReport;

  ConfigApplier(
      ConfigContext context,
      BiFunction<Release, Release, T> binder,
      Handler<T> apply,
      Optional<ConfigCache> cache,
      Signal stop) {
    this.context = context;
    this.binder = binder;
    this.apply = apply;
    this.cache = cache;
    this.stop = stop;
  }

  Versioned<T> current() {
    return current;
  }

  Optional<Release> readCache() {
    Optional<Release> cached = cache.flatMap(ConfigCache::read);
    inUse = cached.orElse(inUse);
    return cached;
  }

  /** Applies an initial release that came from a member. */
  void start(Release release) {
    newest = release;
    idle = new CompletableFuture<>();
    try {
      Call.until(context.closing()).check();
      if (release.isInRollout()) {
        context.reports().announce(release);
      }
      applyIfNew(release);
    } finally {
      idle.complete(null);
    }
  }

  /**
   * Applies an initial release that came from the cache. We don't report a rejection, because the
   * cache never holds a release that's in a rollout.
   */
  void startFromCache(Release cached) {
    long deadline = Clock.after(context.options().applyTimeout());
    call(cached, deadline);
    // If the application rejected a member's release, we must leave that failure report in place
    // for the release's rollout.
    if (!isRefused) {
      newest = cached;
      last = cached;
      reportWhenHealthy(cached, deadline);
    }
  }

  /**
   * Replaces the pending release. A member without a quorum may be behind this client, so we only
   * accept a stale release if it has a higher revision.
   */
  void offer(Release release) {
    if (!release.isStale() || release.revision() > newest.revision()) {
      newest = release;
      changed.complete(null);
    }
  }

  void applyNewestAndWait() {
    changed = new CompletableFuture<>();
    idle = new CompletableFuture<>();
    try {
      Release release = newest;
      if (!release.isInRollout() || !isNew(release) || tryTake(release)) {
        applyIfNew(release);
      }
    } catch (ConfigException e) {
      context.reporter().accept(e);
    } finally {
      idle.complete(null);
    }
    Call.until(stop).await(changed, Clock.NEVER);
  }

  /** Waits during shutdown for the result of the release that's being applied. */
  void awaitResult(long end) {
    Call.awaitQuietly(idle, end);
    checks.ifPresent(running -> Call.awaitQuietly(running.ended, end));
  }

  void stopChecks() {
    checks.ifPresent(ReleaseHealth::stop);
  }

  /**
   * Returns true if the application hasn't received this release yet. Version 0 means that no
   * release exists, in which case the application keeps its values.
   */
  private boolean isNew(Release release) {
    return release.version() != 0 && !release.hasContentOf(last);
  }

  /**
   * Announces a release that's in a rollout and returns whether to apply it. If the client is
   * closing, it skips the release, since it wouldn't be able to show that the release works.
   */
  private boolean tryTake(Release release) {
    if (context.closing().isFired()) {
      return false;
    }
    // Reports from the health checks would overwrite the announcement.
    stopChecks();
    context.reports().announce(release);
    // Announcing blocks, so the release may have been withdrawn in the meantime. From here on, we
    // apply it even if the client is closing, because the rollout is waiting for our result.
    boolean isTaken = release.hasContentOf(newest);
    if (!isTaken) {
      repeatReport.run();
    }
    return isTaken;
  }

  private void applyIfNew(Release release) {
    boolean isNew = isNew(release);
    boolean wasLive = last.isLive();
    last = release;
    if (release.version() == 0) {
      stopChecks();
      return;
    }
    if (isNew) {
      applyAndReport(release);
    }
    checks.ifPresent(running -> running.isInRollout = release.isInRollout());
    if (!isRefused && release.isLive() && (isNew || !wasLive)) {
      cache.ifPresent(file -> file.write(release));
    }
  }

  private void applyAndReport(Release release) {
    stopChecks();
    long deadline = Clock.after(context.options().applyTimeout());
    isRefused = true;
    try {
      call(release, deadline);
    } catch (ConfigException e) {
      repeatReport = () -> context.reports().failed(release.version(), "", e);
      repeatReport.run();
      throw e;
    }
    isRefused = false;
    reportWhenHealthy(release, deadline);
    warnIfCacheCannotStart(release);
  }

  private void warnIfCacheCannotStart(Release release) {
    boolean hasSecrets = context.options().secrets() && !release.secrets().isEmpty();
    if (cache.isEmpty() || !hasSecrets || hasWarnedAboutCache) {
      return;
    }
    try {
      binder.apply(release.withoutSecrets(), inUse);
    } catch (ConfigException e) {
      hasWarnedAboutCache = true;
      LOG.warn(
          "{}: the cache can't start this service during an outage: {}",
          cache.get().file(),
          e.getMessage());
    }
  }

  private void call(Release release, long deadline) {
    Call.until(stop).check();
    T values = binder.apply(release, inUse);
    Alarm alarm = Alarm.at(deadline, context.core().background, () -> onTimeout(release));
    try {
      apply.handle(values);
    } catch (InterruptedException e) {
      throw Call.interrupted();
    } catch (RedactedException e) {
      throw e;
    } catch (Exception | Error e) {
      String reason = ConfigReports.describe(e);
      throw new ConfigException("failed to apply release " + release.version() + ": " + reason, e);
    } finally {
      alarm.cancel();
    }
    current = new Versioned<>(release.version(), values);
    inUse = release;
  }

  private void onTimeout(Release release) {
    String message =
        "the apply callback did not return within "
            + Clock.format(context.options().applyTimeout());
    context.reports().failed(release.version(), message, null);
    context.reporter().accept(new ConfigException(message, null));
  }

  /**
   * Reports the release as applied once the health check passes, or immediately if there is no
   * health check.
   */
  private void reportWhenHealthy(Release release, long deadline) {
    repeatReport = () -> reportWhenHealthy(release, Clock.after(context.options().applyTimeout()));
    if (context.options().health() == null) {
      context.reports().applied(release.version());
      return;
    }
    var next = new ReleaseHealth(context, release.version(), stop.child());
    checks = Optional.of(next);
    next.start(deadline);
  }
}
