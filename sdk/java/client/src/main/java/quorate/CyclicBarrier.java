package quorate;

import java.time.Duration;

/**
 * A barrier at which parties meet in each round.
 *
 * <pre>{@code
 * long round = quorate.cyclicBarrier("round", 8).await();
 * }</pre>
 */
public interface CyclicBarrier {
  /** Arrives, waits without a limit for all parties, and returns the number of the round. */
  default long await() {
    return await(null);
  }

  /**
   * Arrives, and waits for all parties.
   *
   * @param maxWait null for no limit
   * @return the number of the round, from 1
   * @throws WaitTimeoutException if some are missing after {@code maxWait}. This party has
   *     withdrawn
   */
  long await(Duration maxWait);
}
