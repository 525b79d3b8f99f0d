package quorate;

import java.time.Duration;

/** Background work on a queue, a schedule or an election. It retries after each error. */
public interface Worker extends AutoCloseable {
  /**
   * Takes no new work, and waits for running handlers. If one of them calls this, it does not wait.
   * A leader is interrupted at once, because its work has no end.
   *
   * @param drain after this time, the client interrupts the handlers, and waits one more second.
   *     One that still runs is logged, and keeps its message or leadership until it returns
   * @return whether the worker had ended within the drain
   */
  boolean stop(Duration drain);

  /** Calls {@link #stop} with {@link Quorate#DEFAULT_DRAIN}. */
  @Override
  default void close() {
    stop(Quorate.DEFAULT_DRAIN);
  }
}
