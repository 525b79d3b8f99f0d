package quorate.internal;

import java.util.Objects;
import java.util.Optional;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ConfigException;
import quorate.ConfigOptions;
import quorate.Handler;
import quorate.ProblemException;
import quorate.Settings;
import quorate.UnavailableException;

/**
 * Reads a configuration's releases and passes the newest to a {@link ConfigApplier}, so the stream
 * reader never blocks on the application.
 *
 * <p>Every event carries a full release, and every connection starts with the current one. A client
 * that was disconnected therefore never receives a release that has since been rolled back.
 */
final class DefaultSettings<T> implements Settings<T> {
  /** How long closing waits for a running apply callback and its health check. */
  private static final long RESULT_WAIT_MS = 3000;

  private static final Logger LOG = LoggerFactory.getLogger(DefaultSettings.class);

  private final Core core;
  private final Config configuration;
  private final ConfigOptions options;
  private final Signal closing;
  private final Signal stop;
  private final ConfigReports reports;
  private final Consumer<Throwable> reporter;
  private final ConfigApplier<T> applier;
  private final Backoff backoff = new Backoff(EventStream.BACKOFF_MAX_MS);
  private volatile boolean isStale = true;

  DefaultSettings(
      Core core,
      Config configuration,
      BiFunction<Release, Release, T> binder,
      Handler<T> apply,
      ConfigOptions options) {
    Objects.requireNonNull(apply);
    Arguments.positive(options.applyTimeout(), "applyTimeout");
    this.core = core;
    this.configuration = configuration;
    this.options = options;
    reporter = core.background.reporter("Subscription to " + configuration.path());
    Optional<ConfigCache> cache =
        Optional.ofNullable(options.cache())
            .map(file -> ConfigCache.of(file, core.transport, configuration));
    closing = core.newStopSignal();
    // Work that's still running during a drain needs its settings, especially if there's a
    // rollback.
    stop = core.drained.child();
    reports = new ConfigReports(core, configuration, options, stop);
    var context = new ConfigContext(core, options, reports, reporter, closing);
    applier = new ConfigApplier<>(context, binder, apply, cache, stop);
  }

  /** Applies the first release and then watches for more in the background. */
  Settings<T> start() {
    core.settings.add(this);
    core.background.execute(reports);
    try {
      load(core.options.name());
    } catch (RuntimeException e) {
      close();
      throw e;
    }
    Request request = configuration.read("/events", options, core.options.name());
    var reader =
        new EventReader(
            core.transport, request, Decision.Phase.RESUMING, Call.until(stop), reporter);
    core.background.execute(() -> core.background.repeat(stop, reporter, () -> follow(reader)));
    core.background.execute(
        () -> core.background.repeat(stop, reporter, applier::applyNewestAndWait));
    return this;
  }

  /**
   * Reads the live release without subscribing or reporting. We leave out the client's name so that
   * the server never picks a release that's still rolling out.
   */
  T readOnce() {
    try {
      load(/* client= */ null);
      return values();
    } finally {
      closing.fire();
      stop.fire();
    }
  }

  @Override
  public T values() {
    return applier.current().values();
  }

  @Override
  public long version() {
    return applier.current().version();
  }

  @Override
  public boolean isStale() {
    return isStale;
  }

  @Override
  public void reportFailure(Throwable error) {
    applier.stopChecks();
    reports.failed(version(), "", error);
    reports.flush();
  }

  @Override
  public void close() {
    close(Clock.now());
  }

  /**
   * Sends the final result and then closes. A rollout counts a client as failed if it closes while
   * it's still applying a release.
   */
  void close(long closingSince) {
    closing.fire();
    if (!stop.isFired()) {
      applier.awaitResult(closingSince + RESULT_WAIT_MS);
      reports.flush();
    }
    stop.fire();
    core.settings.remove(this);
  }

  /**
   * Applies the current release or, failing that, the newest copy available from the members or the
   * cache.
   */
  private void load(String client) {
    Optional<Release> cached = applier.readCache();
    Release release;
    try (var read = new HedgedRead(core, () -> configuration.read("", options, client), stop)) {
      Optional<Release> served = read.awaitCurrent();
      ConfigException cacheFailure = null;
      if (cached.isPresent() && isNewer(cached.get(), served)) {
        try {
          startFromCache(cached.get(), "no member returned an up-to-date release");
          return;
        } catch (ConfigException e) {
          cacheFailure = e;
          cached = Optional.empty();
        }
      }
      release = served.isPresent() ? served.get() : awaitAny(read, cacheFailure);
    }
    startFromMember(release, cached);
  }

  private static boolean isNewer(Release cached, Optional<Release> served) {
    return served.map(it -> it.isStale() && it.revision() < cached.revision()).orElse(true);
  }

  private static Release awaitAny(HedgedRead read, ConfigException cacheFailure) {
    try {
      return read.awaitAny();
    } catch (UnavailableException e) {
      if (cacheFailure == null) {
        throw e;
      }
      String reason = "; failed to start from the cache: " + cacheFailure.getMessage();
      throw new UnavailableException(e.getMessage() + reason, false, e);
    }
  }

  private void startFromMember(Release release, Optional<Release> cached) {
    isStale = release.isStale();
    if (isStale) {
      LOG.warn("{}: member has no quorum; the release may be stale", configuration.path());
    }
    try {
      applier.start(release);
    } catch (ConfigException refusal) {
      try {
        startFromCache(cached.orElseThrow(() -> refusal), refusal.getMessage());
      } catch (ConfigException e) {
        throw refusal;
      }
    }
  }

  private void startFromCache(Release cached, String reason) {
    applier.startFromCache(cached);
    LOG.warn("Starting with the cached release of {}: {}", configuration.path(), reason);
  }

  /** Reads events for the lifetime of a single connection. */
  private void follow(EventReader reader) {
    try (reader) {
      for (Json event; (event = reader.next(EventStream.SILENCE_MAX_MS)) != null; ) {
        Json data = event.object("data");
        switch (event.text("event")) {
          case "message" -> receive(Release.of(data, /* isStale= */ false));
          case "stale" -> receive(Release.of(data, /* isStale= */ true));
          case "absent" -> receive(Release.absent(data.number("revision")));
          case "problem" ->
              throw new ProblemException(
                  (int) data.number("status"), data.text("code"), data.text("detail"));
          default -> {}
        }
      }
    } finally {
      isStale = true;
    }
    reader.awaitReconnect(backoff);
  }

  private void receive(Release release) {
    if (!release.isStale()) {
      backoff.reset();
    }
    isStale = release.isStale();
    applier.offer(release);
  }
}
