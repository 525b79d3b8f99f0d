package quorate.internal;

import java.util.Arrays;
import java.util.Collection;
import java.util.concurrent.CompletableFuture;

/**
 * Something that a drain waits for.
 *
 * @param threads those in which the program does it. The collection may change
 */
record Work(CompletableFuture<?> done, Collection<Thread> threads) {
  /** A thread can also call {@code System.exit} during the drain, and no event shows that. */
  private static final long EXIT_POLL_MS = 200;

  /**
   * Waits until {@code end} at most, and returns whether the work is done.
   *
   * <p>It does not wait for threads in {@code System.exit}, because they wait for the shutdown hook
   * that drains. Their work does not count as done, since other threads may have a part in it.
   */
  boolean drain(long end) {
    while (!done.isDone() && Clock.now() < end && !Thread.currentThread().isInterrupted()) {
      if (threads.stream().map(Work::isExiting).reduce(Boolean::logicalAnd).orElse(false)) {
        return false;
      }
      Call.awaitQuietly(done, Math.min(end, Clock.now() + EXIT_POLL_MS));
    }
    return done.isDone();
  }

  private static boolean isExiting(Thread thread) {
    return Arrays.stream(thread.getStackTrace())
        .filter(frame -> frame.getClassName().equals(Runtime.class.getName()))
        .anyMatch(frame -> frame.getMethodName().equals("exit"));
  }
}
