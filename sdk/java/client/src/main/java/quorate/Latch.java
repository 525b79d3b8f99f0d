package quorate;

import java.time.Duration;

/**
 * A latch that opens when its count reaches zero.
 *
 * <pre>{@code
 * quorate.latch("shards", 8).countDown("shard-3");
 * }</pre>
 */
public interface Latch {
  /** Counts down by one, and returns the remaining count. */
  long countDown();

  /** Counts down unless this party has done so before, and returns the remaining count. */
  long countDown(String party);

  /** Waits without a limit until the latch is open. */
  default void await() {
    await(null);
  }

  /**
   * Waits until the latch is open.
   *
   * @param maxWait null for no limit
   * @throws WaitTimeoutException if it is still shut after {@code maxWait}
   */
  void await(Duration maxWait);

  /** Deletes the latch. Its waiters get the problem {@code not-found}. */
  void delete();
}
