package quorate;

import java.time.Duration;
import java.util.List;
import java.util.Map;

/**
 * The steps in which a release reaches its clients. Without a step of 100 percent, an operator must
 * promote the release.
 *
 * @param steps 1 to 64 steps
 * @param onFailure what happens after too many failures
 */
public record Rollout(List<Step> steps, OnFailure onFailure) {
  /** Returns a rollout that rolls back after too many failures. */
  public static Rollout of(Step... steps) {
    return new Rollout(List.of(steps), OnFailure.ROLLBACK);
  }

  /** The reaction to too many failures. */
  public enum OnFailure {
    /** No further client gets the release. */
    HALT,
    /** All clients return to the previous release. */
    ROLLBACK
  }

  /**
   * A step, which adds clients to those of earlier steps.
   *
   * @param percent a share of the clients from 1 to 100, or null
   * @param selector labels that a client must have, or null
   * @param minAcks how many clients must have applied the release; null for nine in ten
   * @param maxFailures how many clients may fail
   * @param maxFailurePercent replaces {@code maxFailures} unless it is null
   * @param bake how long those clients must live before the next step; null for 30 s
   * @param timeout the time beyond the bake after which the step fails; null for 10 minutes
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
