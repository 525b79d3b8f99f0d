package quorate.internal;

import java.util.concurrent.CompletableFuture;
import quorate.ClosedException;
import quorate.HealthCheck;
import quorate.QuorateException;

/** Runs a leader's health check for one term, and deposes the leader if the check keeps failing. */
final class LeaderHealth extends HealthMonitor {
  private final Claim claim;

  LeaderHealth(Claim claim, HealthCheck check, Signal stopping) {
    super(claim.core.background, check, TOLERANCE_MS, stopping.child());
    this.claim = claim;
  }

  /**
   * Starts checking, and returns a future that completes when the candidate may campaign again or
   * has been stopped.
   */
  CompletableFuture<Void> start() {
    runInBackground(() -> {
      try {
        checkDuringTerm();
        if (hasTimedOut()) {
          awaitRecovery();
        }
      } finally {
        stop.fire();
      }
    });
    return ended;
  }

  @Override
  void pause() {
    Call.until(claim.ended).sleep(INTERVAL_MS);
  }

  @Override
  void onTimeout(Throwable error) {
    if (stop.isFired()) {
      return;
    }
    claim.expire("the leader's health check failed");
    String reason = error == null ? "timed out" : ConfigReports.describe(error);
    var reporter = claim.core.background.reporter("Health check for " + claim);
    reporter.accept(new QuorateException(FAILURE + reason, error));
  }

  private void checkDuringTerm() {
    try {
      while (true) {
        awaitPass();
        pause();
      }
    } catch (ClosedException e) {
      // The term is over.
    }
  }

  /** Waits for a pass. We keep checking until the leader stops, since it could get sick again. */
  private void awaitRecovery() {
    do {
      Call.until(stop).sleep(INTERVAL_MS);
    } while (!passes() || !claim.stopped.isDone());
  }
}
