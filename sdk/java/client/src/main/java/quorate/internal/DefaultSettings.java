package quorate.internal;

import java.util.Objects;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Function;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ConfigException;
import quorate.ConfigOptions;
import quorate.Handler;
import quorate.QuorateException;
import quorate.Settings;
import quorate.UnavailableException;

/** Follows a configuration: it binds, applies, caches and reports each release. */
final class DefaultSettings<T> implements Settings<T> {
  private record Bound<T>(Release release, T values) {}

  private static final Logger LOG = LoggerFactory.getLogger(DefaultSettings.class);

  private final Core core;
  private final Config configuration;
  private final Function<Release, T> binder;
  private final Handler<T> apply;
  private final ConfigOptions options;
  private final Optional<ConfigCache> cache;
  private final Signal stop;
  private final ConfigReports reports;
  private volatile Bound<T> current;
  private String etag;

  DefaultSettings(
      Core core,
      Config configuration,
      Function<Release, T> binder,
      Handler<T> apply,
      ConfigOptions options) {
    this.core = core;
    this.configuration = configuration;
    this.binder = binder;
    this.apply = Objects.requireNonNull(apply);
    this.options = options;
    String source = core.transport.endpoints.resolve(configuration.path());
    cache = Optional.ofNullable(options.cache()).map(file -> new ConfigCache(file, source));
    stop = core.newIntake();
    reports = new ConfigReports(core, configuration, options.clientLabels(), stop);
  }

  /** Applies the first release, and then follows in the background. */
  Settings<T> start() {
    try {
      load();
    } catch (RuntimeException e) {
      // A rollout must learn that its release keeps a service from starting.
      reports.flush();
      close();
      throw e;
    }
    core.background.execute(reports);
    Consumer<Throwable> reporter = core.background.reporter("Following " + configuration.path());
    core.background.execute(() -> core.background.repeat(stop, reporter, this::poll));
    return this;
  }

  @Override
  public T values() {
    return current.values;
  }

  @Override
  public long version() {
    return current.release.version();
  }

  @Override
  public void close() {
    stop.fire();
  }

  private void load() {
    Call call = core.call(stop);
    Optional<Release> cached = cache.flatMap(ConfigCache::read);
    if (cached.isEmpty()) {
      fetch(request(), call);
      return;
    }
    try {
      fetch(request(), Call.within(Math.min(Call.BRIEF_MS, call.remainingMs()), stop));
    } catch (UnavailableException | ConfigException liveFailure) {
      try {
        use(cached.get());
        LOG.warn("{} starts from its cache: {}", configuration.path(), liveFailure.getMessage());
      } catch (ConfigException cacheFailure) {
        if (liveFailure instanceof ConfigException) {
          throw liveFailure;
        }
        loadDespite(cacheFailure, call);
      }
    }
  }

  /** Gives the members their whole timeout, since a useless cache must not stop a start. */
  private void loadDespite(ConfigException cacheFailure, Call call) {
    try {
      fetch(request(), call);
    } catch (UnavailableException e) {
      throw new ConfigException(
          "no member responds, and the cache does not help: " + cacheFailure.getMessage(), e);
    }
  }

  private void poll() {
    Call call = core.poll(stop);
    fetch(request().longPoll(call), call);
  }

  private Request request() {
    return configuration.read(options, reports.name()).header("If-None-Match", etag);
  }

  private void fetch(Request request, Call call) {
    Exchange response = core.transport.send(request, call);
    call.check();
    if (response.status() == 304) {
      return;
    }
    Release release = Release.of(response.document());
    etag =
        response
            .header("ETag")
            .orElseThrow(() -> new QuorateException("a proxy has removed the ETag", null));
    try {
      use(release);
    } catch (ConfigException e) {
      reports.failed(release.version(), e.getMessage());
      throw e;
    }
    cache.ifPresent(file -> file.write(release));
    reports.applied(release.version());
  }

  private void use(Release release) {
    if (current != null && current.release.equals(release)) {
      return;
    }
    T values = binder.apply(release);
    try {
      apply.handle(values);
    } catch (InterruptedException e) {
      throw Call.interrupted();
    } catch (Exception | Error e) {
      throw new ConfigException("cannot apply release " + release.version() + ": " + e, e);
    }
    current = new Bound<>(release, values);
  }
}
