package quorate;

import java.time.Duration;

/**
 * One party of a barrier at which all parties begin together and end together. These are rounds 1
 * and 2 of a {@link CyclicBarrier}, so both calls fail as {@link CyclicBarrier#arrive} does.
 *
 * <pre>{@code
 * var barrier = quorate.doubleBarrier("run-42", 8, "worker-3");
 * barrier.enter(Duration.ofMinutes(10));
 * compute();
 * barrier.leave(Duration.ofMinutes(10));
 * }</pre>
 */
public interface DoubleBarrier {
  /** Enters, and waits until all parties have entered. A restarted party can enter again. */
  void enter(Duration maxWait);

  /**
   * Leaves, and waits until all parties have left. That tells the others that this party's work is
   * done, so do not call it in a {@code finally} block.
   */
  void leave(Duration maxWait);

  /** Breaks the barrier for good. The other parties fail with this reason. */
  void abort(String reason);
}
