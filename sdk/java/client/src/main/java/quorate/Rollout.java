package quorate;

import java.time.Duration;
import java.util.List;

/**
 * Sends a release to the named canaries first and then to every client, rolling it back if either
 * stage fails. Start from {@link #DEFAULT}.
 *
 * @param canaries client names, or prefixes followed by {@code *}. Each must match a connected
 *     client. If there are none, the canary stage is skipped
 * @param bake how long clients must run the release in each stage, or null for one minute
 * @param timeout a stage fails after this long plus twice the bake. Null means 10 minutes
 * @param maxFailures how many clients may fail without causing a rollback
 * @param maxFailurePercent if not null, replaces {@code maxFailures} with a percentage of the
 *     clients
 * @param allowRestarts lets a stage pass even if its clients are replaced during the bake. This
 *     suits short-lived workers, but it also hides restarts caused by the release
 */
public record Rollout(
    List<String> canaries,
    Duration bake,
    Duration timeout,
    int maxFailures,
    Integer maxFailurePercent,
    boolean allowRestarts) {
  /** A rollout that has no canaries and rolls back on the first failure. */
  public static final Rollout DEFAULT = new Rollout(List.of(), null, null, 0, null, false);

  /** Returns a copy with the given {@link #canaries()}. */
  public Rollout withCanaries(String... canaries) {
    return new Rollout(
        List.of(canaries), bake, timeout, maxFailures, maxFailurePercent, allowRestarts);
  }

  /** Returns a copy with the given {@link #bake()}. */
  public Rollout withBake(Duration bake) {
    return new Rollout(canaries, bake, timeout, maxFailures, maxFailurePercent, allowRestarts);
  }

  /** Returns a copy with the given {@link #timeout()}. */
  public Rollout withTimeout(Duration timeout) {
    return new Rollout(canaries, bake, timeout, maxFailures, maxFailurePercent, allowRestarts);
  }

  /** Returns a copy with the given {@link #maxFailures()}. */
  public Rollout withMaxFailures(int maxFailures) {
    return new Rollout(canaries, bake, timeout, maxFailures, null, allowRestarts);
  }

  /** Returns a copy with the given {@link #maxFailurePercent()}. */
  public Rollout withMaxFailurePercent(int maxFailurePercent) {
    return new Rollout(canaries, bake, timeout, maxFailures, maxFailurePercent, allowRestarts);
  }

  /** Returns a copy with the given {@link #allowRestarts()}. */
  public Rollout withAllowRestarts(boolean allowRestarts) {
    return new Rollout(canaries, bake, timeout, maxFailures, maxFailurePercent, allowRestarts);
  }
}
