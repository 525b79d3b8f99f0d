package quorate.internal;

import java.time.Duration;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import quorate.ClosedException;

/**
 * The limits on a single operation, shared by all of its requests and waits.
 *
 * @param waitEnd when to stop waiting for other clients
 * @param deadline when to stop waiting for a member
 * @param stop a signal that fails the operation with a {@code ClosedException}
 */
record Call(long waitEnd, long deadline, Signal stop) {
  /** The shortest timeout that can outlast a Raft leader election. */
  static final long TIMEOUT_MIN_MS = 3000;

  /** How long the caller waits for a release before leaving it to finish in the background. */
  static final long RELEASE_WAIT_MS = 1000;

  /** Extra time after the wait ends, so that the member's last response can arrive. */
  private static final long WAIT_MARGIN_MS = 1000;

  /** Leaves time for a second attempt after the first one times out at a frozen member. */
  private static final long WAITING_TIMEOUT_MIN_MS = 7000;

  static Call within(long timeoutMs, Signal stop) {
    long deadline = Clock.now() + timeoutMs;
    return new Call(deadline, deadline, stop);
  }

  static Call until(Signal stop) {
    return new Call(Clock.NEVER, Clock.NEVER, stop);
  }

  static Call waiting(Duration maxWait, Signal stop) {
    long waitEnd = Clock.after(maxWait);
    return new Call(
        waitEnd, Math.max(waitEnd + WAIT_MARGIN_MS, Clock.now() + WAITING_TIMEOUT_MIN_MS), stop);
  }

  /** Restores the interrupt flag and returns the exception to throw. */
  static CancellationException interrupted() {
    Thread.currentThread().interrupt();
    return new CancellationException("the thread was interrupted");
  }

  /**
   * Waits for a future until {@code end} and returns whether it's done. This never throws, and an
   * interrupt simply ends the wait.
   */
  static boolean awaitQuietly(CompletableFuture<?> future, long end) {
    try {
      return until(new Signal()).await(future, end);
    } catch (CancellationException e) {
      return false;
    }
  }

  long remainingMs() {
    return deadline - Clock.now();
  }

  /** Returns the time at which half of the remaining time will have passed. */
  long halfway() {
    return deadline - remainingMs() / 2;
  }

  boolean mayWait() {
    return Clock.now() < waitEnd;
  }

  /** Throws if the call has been stopped or the thread has been interrupted. */
  void check() {
    if (stop.isFired()) {
      throw new ClosedException();
    }
    if (Thread.currentThread().isInterrupted()) {
      throw interrupted();
    }
  }

  /** Waits for a future until {@code end} and returns whether it's done. */
  boolean await(CompletableFuture<?> future, long end) {
    if (future.isDone()) {
      return true;
    }
    CountDownLatch wakeUp = new CountDownLatch(1);
    future.whenComplete((value, error) -> wakeUp.countDown());
    Runnable removeListener = stop.listen(wakeUp::countDown);
    try {
      wakeUp.await(end - Clock.now(), TimeUnit.MILLISECONDS);
    } catch (InterruptedException e) {
      throw interrupted();
    } finally {
      removeListener.run();
    }
    check();
    return future.isDone();
  }

  void sleep(long millis) {
    await(new CompletableFuture<>(), Math.min(Clock.now() + millis, deadline));
  }
}
