package quorate;

import java.time.Duration;

/**
 * A barrier that opens once enough named parties have arrived. It can be used for several rounds.
 *
 * <p>A barrier that doesn't exist counts as closed. Once a round has opened it stays open, so use a
 * different name for each run.
 *
 * <pre>{@code
 * quorate.barrier("tests-4711").arrive("shard-3", 8); // in each shard
 * quorate.barrier("tests-4711").await(); // in the deployment
 * }</pre>
 *
 * <p>Arriving and waiting may throw a {@link ProblemException} with one of these codes:
 *
 * <ul>
 *   <li>{@code barrier-broken}: the barrier was aborted.
 *   <li>{@code barrier-full}: the barrier already has {@code count} other parties.
 *   <li>{@code barrier-mismatch}: the count differs from the barrier's, or the party skipped a
 *       round or went back to an earlier one.
 *   <li>{@code barrier-not-found}: the barrier expired or was deleted during the wait.
 * </ul>
 */
public interface Barrier {
  /**
   * Arrives in round 1 without waiting for the other parties. A party that arrives twice is only
   * counted once.
   *
   * @param party a unique name for this party that stays the same across restarts
   * @param count how many parties must arrive for the barrier to open, from 1 to 4,000
   */
  void arrive(String party, int count);

  /** Waits indefinitely for the barrier to open. See {@link #await(Duration)}. */
  default void await() {
    await(null);
  }

  /**
   * Waits for round 1 to open, but fails if the barrier was aborted, even after that round.
   *
   * @param maxWait how long to wait, or null to wait indefinitely
   * @throws WaitTimeoutException if the barrier is still closed after {@code maxWait}
   */
  void await(Duration maxWait);

  /**
   * Waits for a round to open. The caller doesn't have to be one of the parties.
   *
   * @param round the round number, starting at 1
   * @param maxWait how long to wait, or null to wait indefinitely
   * @throws WaitTimeoutException if the round is still closed after {@code maxWait}
   */
  void await(long round, Duration maxWait);

  /**
   * Arrives in the given round, as {@link #arrive} does for round 1, and waits for the other
   * parties. A party that has restarted can safely repeat its latest round.
   *
   * @param round the round number, starting at 1
   * @param maxWait how long to wait. This is required because a timeout is the only way to detect
   *     that a party has died.
   * @throws WaitTimeoutException if the round is still closed after {@code maxWait}. The arrival
   *     still counts, so you can either wait again or {@link #abort}.
   */
  void arriveAndWait(String party, int count, long round, Duration maxWait);

  /**
   * Breaks the barrier permanently. Anyone waiting for a round that hasn't opened fails with the
   * given reason.
   */
  void abort(String reason);
}
