package quorate.spring;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Predicate;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.PropertySource;
import quorate.HealthCheck;
import quorate.Quorate;
import quorate.QuorateException;
import quorate.Settings;
import quorate.internal.LiveRelease;
import quorate.internal.RedactedException;

/**
 * A single imported configuration. It has its own client because it starts before any bean exists.
 */
final class QuorateImport {
  private static final Logger LOG = LoggerFactory.getLogger(QuorateImport.class);

  private final QuorateConfigData.Source source;

  /** Shared by all of the application's imports, so that refreshes never overlap. */
  private final Object lock;

  private final Quorate client;
  private final Settings<?> settings;

  /** The properties that are currently in the environment. */
  private volatile Map<String, Object> active;

  private Map<String, Object> atStart;
  private Map<String, Object> newest;

  /**
   * The properties that were live at startup. An overridden key only fails a release that changes
   * it from these. They differ from {@code atStart} if the service started during a rollout.
   */
  private Map<String, Object> liveAtStart;

  /** Null unless part of the newest release hasn't taken effect. */
  private volatile RedactedException shortfall;

  /** This stays null during startup, so that all beans are built from the same release. */
  private ConfigurableApplicationContext context;

  /** Reads the first release and starts watching for more. */
  QuorateImport(QuorateConfigData.Source source, HealthCheck health, Object lock) {
    this.source = source;
    this.lock = lock;
    client = source.properties.toBuilder().build();
    try {
      settings =
          client.config(source.name, this::apply, source.options().withHealth(() -> check(health)));
    } catch (RuntimeException e) {
      client.close();
      throw e;
    }
  }

  /**
   * Reads the live release for a context that has no {@code SpringApplication}. We can't subscribe
   * in that case, because nothing would tell us when to close the client.
   */
  static MapPropertySource readOnce(QuorateConfigData.Source source) {
    try (Quorate client = source.properties.toBuilder().build()) {
      var values = LiveRelease.read(client, source.name, source.options());
      return new ReleaseProperties(source, ReleaseProperties.of(values));
    }
  }

  /**
   * Returns the properties for an environment that's being prepared. Spring Cloud reads every
   * listed property at that stage to find encrypted values, so we don't list the hidden secrets
   * until the properties are in use.
   */
  MapPropertySource load(Predicate<PropertySource<?>> isInUse) {
    return new ReleaseProperties(source, active, isInUse);
  }

  /**
   * Starts delivering releases to the application, beginning with any that arrived during startup.
   */
  void onStarted(ConfigurableApplicationContext started) {
    synchronized (lock) {
      context = started;
      Set<String> overridden = overriddenKeys(atStart);
      if (!overridden.isEmpty()) {
        LOG.warn("{}: other property sources override {}", source, overridden);
      }
      liveAtStart = overridden.isEmpty() || settings.isStale() ? atStart : readLive();
      if (!newest.equals(atStart) || !liveAtStart.equals(atStart)) {
        activateNewest();
      }
      if (shortfall != null) {
        reportFailure(shortfall);
      }
    }
  }

  void reportFailure(Throwable error) {
    settings.reportFailure(Failures.redact(error, Set.of()));
  }

  void close() {
    client.close();
  }

  private MapPropertySource propertySource(Map<String, Object> properties) {
    return new ReleaseProperties(source, properties);
  }

  private void check(HealthCheck health) {
    try {
      health.check();
    } catch (Exception | Error e) {
      throw Failures.redact(e, Set.of());
    }
    // A release that arrives at the very end of startup may start its checks after onStarted has
    // sent its report.
    requireNoShortfall();
  }

  private Map<String, Object> readLive() {
    try {
      var options = source.options().withCache(null);
      return ReleaseProperties.of(LiveRelease.read(client, source.name, options));
    } catch (QuorateException e) {
      // An outage must not keep the service from starting.
      LOG.warn("{}: failed to read the live release: {}", source, e.getMessage());
      return atStart;
    }
  }

  private Set<String> overriddenKeys(Map<String, Object> properties) {
    Set<String> keys =
        new Overrides(context.getEnvironment(), source.toString()).keysOf(properties);
    keys.removeIf(key -> RestartKeys.isListed(source.properties.config().live(), key));
    return keys;
  }

  private void apply(Map<String, Object> values) {
    Map<String, Object> properties = ReleaseProperties.of(values);
    synchronized (lock) {
      newest = properties;
      if (active == null) {
        active = properties;
        atStart = properties;
      } else if (context != null) {
        activateNewest();
        requireNoShortfall();
      }
    }
  }

  private void requireNoShortfall() {
    RedactedException failure = shortfall;
    if (failure != null) {
      throw failure;
    }
  }

  /**
   * Puts the newest release into the environment. Keys that require a restart keep their old
   * values, so that the environment matches the beans.
   */
  private void activateNewest() {
    try {
      var restartKeys = new RestartKeys(context, source.properties.config().live());
      Set<String> waiting =
          changedKeys(
              restartKeys.valuesWith(propertySource(atStart)),
              restartKeys.valuesWith(propertySource(newest)));
      Map<String, Object> properties = new LinkedHashMap<>(newest);
      properties.keySet().removeIf(restartKeys::contains);
      atStart.keySet().stream()
          .filter(restartKeys::contains)
          .forEach(key -> properties.put(key, atStart.get(key)));
      activateOrRestore(properties);
      Set<String> overridden = overriddenKeys(newest);
      overridden.retainAll(changedKeys(liveAtStart, newest));
      shortfall = shortfallOf(waiting, overridden);
    } catch (RuntimeException | Error e) {
      throw Failures.redact(e, changedKeys(active, newest));
    }
  }

  private static RedactedException shortfallOf(Set<String> waiting, Set<String> overridden) {
    List<String> reasons = new ArrayList<>();
    if (!waiting.isEmpty()) {
      reasons.add("restart required to apply: " + String.join(", ", waiting));
    }
    if (!overridden.isEmpty()) {
      reasons.add("overridden by another property source: " + String.join(", ", overridden));
    }
    String advice = " (to exempt a key, list it in quorate.config.live)";
    return reasons.isEmpty()
        ? null
        : new RedactedException(String.join("; ", reasons) + advice, null);
  }

  private void activateOrRestore(Map<String, Object> properties) {
    Map<String, Object> previous = active;
    try {
      activate(properties);
    } catch (RuntimeException | Error refusal) {
      try {
        // Some beans may have accepted the release before another one rejected it.
        activate(previous);
      } catch (RuntimeException e) {
        // A listener may throw the same instance twice, and an exception can't suppress itself.
        if (e != refusal) {
          refusal.addSuppressed(e);
        }
      }
      throw refusal;
    }
  }

  private void activate(Map<String, Object> properties) {
    Set<String> keys = changedKeys(active, properties);
    if (!keys.isEmpty()) {
      active = properties;
      var sources = context.getEnvironment().getPropertySources();
      sources.replace(source.toString(), propertySource(properties));
      // A listener can't read a hidden secret, so it has no use for the key.
      keys.removeIf(key -> properties.get(key) instanceof HiddenSecret);
      context.publishEvent(new ConfigChangeEvent(source.name, Set.copyOf(keys)));
    }
  }

  private static Set<String> changedKeys(Map<String, ?> before, Map<String, ?> after) {
    Set<String> keys = new TreeSet<>(before.keySet());
    keys.addAll(after.keySet());
    keys.removeIf(key -> Objects.equals(before.get(key), after.get(key)));
    return keys;
  }
}
