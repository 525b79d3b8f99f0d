package quorate;

import java.time.Duration;

/**
 * A latch that opens when enough differently named parties have counted down. It then stays open,
 * so give each run its own name.
 *
 * <pre>{@code
 * quorate.latch("shards").countDown(8, "shard-3");
 * }</pre>
 */
public interface Latch {
  /** Counts down without a TTL. See {@link #countDown(int, String, Duration)}. */
  default void countDown(int count, String party) {
    countDown(count, party, null);
  }

  /**
   * Counts down, unless this party has done so before. The first call creates the latch.
   *
   * @param count how many parties open the latch, from 1 to 4,000
   * @param ttl the time from the latch's creation to its deletion, or null to keep it
   * @throws ProblemException with the code {@code barrier-mismatch} for another count, or {@code
   *     barrier-broken} after an abort
   */
  void countDown(int count, String party, Duration ttl);

  /** Waits without a limit until the latch is open. */
  default void await() {
    await(null);
  }

  /**
   * Waits until the latch is open. One that does not exist yet is closed.
   *
   * @param maxWait null for no limit
   * @throws WaitTimeoutException if it is still closed after {@code maxWait}
   * @throws ProblemException with the code {@code barrier-broken} after an abort, or {@code
   *     barrier-not-found} if the latch expires or is deleted during the wait
   */
  void await(Duration maxWait);

  /** Aborts without a TTL. See {@link #abort(String, Duration)}. */
  default void abort(String reason) {
    abort(reason, null);
  }

  /**
   * Breaks the latch for good, unless it is open. Its waiters fail with this reason.
   *
   * @param ttl applies if this call creates the latch. Null keeps it
   */
  void abort(String reason, Duration ttl);
}
