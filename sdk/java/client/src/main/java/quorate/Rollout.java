package quorate;

import java.time.Duration;
import java.util.List;
import java.util.Map;

/**
 * The steps in which a release reaches its clients. Without a step of 100 percent, an operator must
 * promote the release.
 *
 * @param steps 1 to 64 steps
 * @param allowRestarts lets a step pass although most of its clients were replaced during the bake.
 *     Use it for workers that recycle. It hides a release that makes a probe restart them
 */
public record Rollout(List<Step> steps, boolean allowRestarts) {
  /** Returns a rollout whose clients must run for the whole bake. */
  public static Rollout of(Step... steps) {
    return new Rollout(List.of(steps), false);
  }

  /**
   * A step, which adds clients to those of earlier steps.
   *
   * @param percent a share of the clients from 1 to 100, or null
   * @param selector labels that a client must have, or null
   * @param minAcks how many clients must have applied the release; null for nine in ten
   * @param maxFailures how many clients may fail. One more rolls the release back
   * @param maxFailurePercent replaces {@code maxFailures} unless it is null
   * @param bake how long those clients must live before the next step; null for 30 s
   * @param timeout the step fails after this time plus twice the bake; null for 10 minutes
   */
  public record Step(
      Integer percent,
      Map<String, String> selector,
      Integer minAcks,
      int maxFailures,
      Integer maxFailurePercent,
      Duration bake,
      Duration timeout) {
    /** Returns a step for a share of the clients. */
    public static Step ofPercent(int percent) {
      return new Step(percent, null, null, 0, null, null, null);
    }

    /** Returns a step for the clients that have all these labels. */
    public static Step ofLabels(Map<String, String> selector) {
      return new Step(null, selector, null, 0, null, null, null);
    }

    /** Returns a copy that waits so long before the next step. */
    public Step withBake(Duration bake) {
      return new Step(percent, selector, minAcks, maxFailures, maxFailurePercent, bake, timeout);
    }
  }
}
