package quorate;

import java.time.Duration;

/**
 * A barrier at which parties begin together and end together.
 *
 * <pre>{@code
 * try (var party = quorate.doubleBarrier("step", 8).enter()) {
 *   compute();
 * }
 * }</pre>
 */
public interface DoubleBarrier {
  /** Enters, and waits without a limit for all parties. */
  default Party enter() {
    return enter(null);
  }

  /**
   * Enters, and waits for all parties.
   *
   * @param maxWait null for no limit
   * @throws WaitTimeoutException if some are missing after {@code maxWait}. This party has
   *     withdrawn
   */
  Party enter(Duration maxWait);

  /** A party that has entered. */
  interface Party extends AutoCloseable {
    /**
     * Leaves, and waits until all parties have left. A second call does nothing.
     *
     * @param maxWait null for no limit
     * @throws WaitTimeoutException if some remain after {@code maxWait}
     * @throws LockLostException if this party's session was lost, so the others did not wait for it
     */
    void leave(Duration maxWait);

    /** Leaves, and waits without a limit. */
    @Override
    default void close() {
      leave(null);
    }
  }
}
