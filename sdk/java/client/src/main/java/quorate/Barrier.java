package quorate;

import java.time.Duration;

/**
 * A barrier opens once enough named parties have arrived, and can do so for several rounds. One
 * that doesn't exist yet is closed. A round stays open once it has opened, so give each run its own
 * name.
 *
 * <pre>{@code
 * quorate.barrier("tests-4711").arrive("shard-3", 8); // in each shard
 * quorate.barrier("tests-4711").await(); // in the deployment
 * }</pre>
 *
 * <p>Arriving and waiting can throw a {@link ProblemException} with one of these codes:
 *
 * <ul>
 *   <li>{@code barrier-broken}: the barrier was aborted before the round opened.
 *   <li>{@code barrier-full}: the barrier already has {@code count} other parties.
 *   <li>{@code barrier-mismatch}: the count differs from the barrier's, or the party skipped a
 *       round or went back to an earlier one.
 *   <li>{@code barrier-not-found}: the barrier expired or was deleted during the wait.
 * </ul>
 */
public interface Barrier {
  /**
   * Records an arrival in round 1 without waiting. A party that arrives twice counts once.
   *
   * @param party a name that's unique to this party and stays the same after a restart
   * @param count how many parties it takes to open the barrier, from 1 to 4,000
   */
  void arrive(String party, int count);

  /** Waits for round 1 to open, however long that takes. */
  default void await() {
    await(1, null);
  }

  /** Waits for round 1 to open. See {@link #await(long, Duration)}. */
  default void await(Duration maxWait) {
    await(1, maxWait);
  }

  /**
   * Waits for a round to open. The caller doesn't have to be a party.
   *
   * @param round the round number, starting at 1
   * @param maxWait how long to wait, or null for no limit
   * @throws WaitTimeoutException if the round is still closed after {@code maxWait}
   */
  void await(long round, Duration maxWait);

  /**
   * Records an arrival in a round, as {@link #arrive} does for round 1, and waits for the other
   * parties. After a restart, a party can safely repeat its latest round.
   *
   * @param round the round number, starting at 1
   * @param maxWait how long to wait. It's required, because only a timeout reveals a dead party
   * @throws WaitTimeoutException if the round is still closed after {@code maxWait}. The arrival
   *     still counts, so either wait again or {@link #abort}
   */
  void arriveAndWait(String party, int count, long round, Duration maxWait);

  /**
   * Breaks the barrier permanently. Anyone waiting for a round that hasn't opened yet fails with
   * this reason.
   */
  void abort(String reason);
}
