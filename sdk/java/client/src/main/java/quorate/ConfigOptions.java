package quorate;

import java.nio.file.Path;
import java.time.Duration;

/**
 * How to follow a configuration. Start from {@link #DEFAULT}.
 *
 * @param secrets whether to read secrets. Reports then omit the program's errors, which could quote
 *     one. Default: false
 * @param cache a file for the last accepted live release, without its secrets. It serves if no
 *     member has a current or newer release within 3 s of the start, or if the program refuses the
 *     member's release. Processes can share it. With a token, the client needs an explicit
 *     namespace. Default: null
 * @param health must pass before the client reports a release as applied. It runs in the background
 *     each second: until it passes, and then while the release is in a rollout. If it then fails or
 *     hangs for 10 s in all, the client reports a failure, and keeps the values. Each pass restores
 *     0.1 s of that time. Default: null, so a rollout does not see a service that hangs
 * @param applyTimeout the time for {@code apply} and the first pass of {@code health} together.
 *     Then the client reports a failure. It does not interrupt {@code apply}, and the next release
 *     waits for it. Default: 60 s
 */
public record ConfigOptions(
    boolean secrets, Path cache, HealthCheck health, Duration applyTimeout) {
  /** The defaults. */
  public static final ConfigOptions DEFAULT =
      new ConfigOptions(false, null, null, Duration.ofSeconds(60));

  /** Returns a copy with another {@link #secrets()}. */
  public ConfigOptions withSecrets(boolean secrets) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }

  /** Returns a copy with another {@link #cache()}. */
  public ConfigOptions withCache(Path cache) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }

  /** Returns a copy with another {@link #health()}. */
  public ConfigOptions withHealth(HealthCheck health) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }

  /** Returns a copy with another {@link #applyTimeout()}. */
  public ConfigOptions withApplyTimeout(Duration applyTimeout) {
    return new ConfigOptions(secrets, cache, health, applyTimeout);
  }
}
