package quorate;

import java.nio.file.Path;
import java.time.Duration;

/**
 * Options for watching a configuration. Start from {@link #DEFAULT} and change what you need.
 *
 * @param secrets whether to fetch secrets. If so, reports leave out the application's errors, since
 *     they might contain a secret. If not, a release is rejected when it turns one of the
 *     application's items into a secret. Defaults to false.
 * @param cache a file that stores the last live release the application accepted, without its
 *     secrets. At startup, the members have 3 seconds to offer a release that's either current or
 *     newer than the cached one. If none does, or if the application rejects the member's release,
 *     the client falls back on this file. Several processes can share the file. If you authenticate
 *     with an access token, you must also set the namespace explicitly. The client logs a warning
 *     if the application needs a secret, since the cache can't start it. Defaults to null.
 * @param health a check that must pass before a release is reported as applied. It fails by
 *     throwing or returning false. It runs in the background every second until it passes, and then
 *     for as long as the release is in a rollout. Once it has passed, it may spend a total of 10
 *     seconds failing or hanging. After that, the client reports a failure but keeps the values.
 *     Each pass takes 0.1 seconds off the time spent so far. Defaults to null, in which case a
 *     rollout can't detect a hung service.
 * @param applyTimeout the total time allowed for {@code apply} to return and {@code health} to pass
 *     for the first time. If it's exceeded, the client reports a failure. It doesn't interrupt
 *     {@code apply}, and the next release waits for that call to return. Defaults to 60 seconds.
 */
public record ConfigOptions(
    boolean secrets, Path cache, HealthCheck health, Duration applyTimeout) {
  /** The default options: no secrets, cache, or health check, and a 60-second apply timeout. */
  public static final ConfigOptions DEFAULT =
      new ConfigOptions(false, null, null, Duration.ofSeconds(60));

  /** Creates options with a health check that returns a boolean. */
  public ConfigOptions(
      boolean secrets, Path cache, HealthCheck.Condition health, Duration applyTimeout) {
    this(secrets, cache, (HealthCheck) health, applyTimeout);
  }

  /** Returns a copy that does or doesn't fetch secrets. */
  public ConfigOptions withSecrets(boolean secrets) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }

  /** Returns a copy with the given cache file. */
  public ConfigOptions withCache(Path cache) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }

  /** Returns a copy with a health check that fails by throwing. */
  public ConfigOptions withHealth(HealthCheck health) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }

  /** Returns a copy with a health check that fails by returning false or throwing. */
  public ConfigOptions withHealth(HealthCheck.Condition health) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }

  /** Returns a copy with the given apply timeout. */
  public ConfigOptions withApplyTimeout(Duration applyTimeout) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }
}
