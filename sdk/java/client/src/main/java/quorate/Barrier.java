package quorate;

import java.time.Duration;

/**
 * A barrier that stops clients while it is held. It stays held if its holder dies.
 *
 * <pre>{@code
 * quorate.barrier("imports").await();
 * }</pre>
 */
public interface Barrier {
  /** Holds the barrier until any client releases it. */
  void hold();

  /** Lets all waiting clients pass. */
  void release();

  /** Waits without a limit while the barrier is held. */
  default void await() {
    await(null);
  }

  /**
   * Waits while the barrier is held.
   *
   * @param maxWait null for no limit
   * @throws WaitTimeoutException if it is still held after {@code maxWait}
   */
  void await(Duration maxWait);
}
