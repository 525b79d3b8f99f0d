package quorate.internal;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import quorate.HealthCheck;

/**
 * Calls the application's health check, one call at a time, and tracks its <i>tolerance</i>: how
 * long it may still spend failing or hanging. Subclasses decide when to check and what a failure
 * means.
 */
abstract class HealthMonitor {
  static final long INTERVAL_MS = 1000;

  /** A single lost request must not trigger a rollback or depose a leader. */
  static final long TOLERANCE_MS = 10_000;

  static final String FAILURE = "health check failed: ";

  /** How much tolerance each pass restores. It's small so that frequent failures add up. */
  private static final long RESTORED_MS = 100;

  /** Completes when the checks are stopped, even if a call hasn't returned yet. */
  final CompletableFuture<Void> ended = new CompletableFuture<>();

  final Signal stop;

  private final Background background;
  private final HealthCheck check;
  private final long fullMs;
  private long toleranceMs;
  private volatile boolean hasTimedOut;

  /** The latest error since the last pass, or null. */
  private volatile Throwable error;

  HealthMonitor(Background background, HealthCheck check, long fullMs, Signal stop) {
    this.background = background;
    this.check = check;
    this.fullMs = fullMs;
    this.stop = stop;
    toleranceMs = fullMs;
  }

  /** Waits between two calls, and throws if there shouldn't be another. */
  abstract void pause();

  /**
   * Called on another thread when the check hasn't passed in time. {@code error} is null if the
   * check is hanging and hasn't failed since its last pass.
   */
  abstract void onTimeout(Throwable error);

  /** Runs the loop on another thread, which is interrupted when the checks are stopped. */
  final void runInBackground(Runnable loop) {
    var task = new FutureTask<Void>(loop, null);
    stop.listen(() -> task.cancel(true));
    stop.listen(() -> ended.complete(null));
    background.execute(task);
  }

  /** Runs the check until it passes, and takes the time it spent failing out of the tolerance. */
  final void awaitPass() {
    long deadline = Clock.now() + toleranceMs;
    long leftMs = deadline - awaitPass(deadline);
    toleranceMs = hasTimedOut ? fullMs : Math.min(fullMs, leftMs + RESTORED_MS);
  }

  /**
   * Runs the check until it passes, and returns the start time of the successful call. Calls {@link
   * #onTimeout} if the check hasn't passed by the deadline.
   */
  final long awaitPass(long deadline) {
    hasTimedOut = false;
    Alarm alarm = Alarm.at(deadline, background, this::timeOut);
    try {
      while (true) {
        long beganAt = Clock.now();
        if (passes()) {
          return beganAt;
        }
        pause();
      }
    } finally {
      alarm.cancel();
    }
  }

  /** Returns whether the latest wait for a pass missed its deadline. */
  final boolean hasTimedOut() {
    return hasTimedOut;
  }

  boolean passes() {
    try {
      check.check();
      error = null;
      return true;
    } catch (Exception | Error e) {
      error = e;
      return false;
    } finally {
      // Only the signal should stop the checks, not an interrupt that the application left behind.
      Thread.interrupted();
    }
  }

  private void timeOut() {
    hasTimedOut = true;
    onTimeout(error);
  }
}
