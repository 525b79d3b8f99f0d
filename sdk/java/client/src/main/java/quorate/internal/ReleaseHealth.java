package quorate.internal;

import quorate.ClosedException;
import quorate.ConfigException;

/** Runs the application's health check for one release, and reports whenever the result changes. */
final class ReleaseHealth extends HealthMonitor {
  private enum Status {
    UNREPORTED,
    APPLYING,
    APPLIED,
    FAILED
  }

  volatile boolean isInRollout;

  private final ConfigContext context;
  private final long version;
  private Status status = Status.UNREPORTED;

  ReleaseHealth(ConfigContext context, long version, Signal stop) {
    super(
        context.core().background,
        context.options().health(),
        Math.min(TOLERANCE_MS, Clock.millis(context.options().applyTimeout())),
        stop);
    this.context = context;
    this.version = version;
  }

  /**
   * Starts checking. The check must pass by {@code deadline}. After that, it keeps running for as
   * long as the release is in a rollout.
   */
  void start(long deadline) {
    runInBackground(() -> run(deadline));
  }

  /** Stops the checks. Nothing is reported after this returns. */
  synchronized void stop() {
    stop.fire();
  }

  @Override
  void pause() {
    try {
      Call.until(context.closing()).sleep(INTERVAL_MS);
    } catch (ClosedException e) {
      // A short-lived application may have only just become ready, so check one last time right
      // away.
    }
    Call.until(stop).check();
  }

  @Override
  boolean passes() {
    boolean isLast = context.closing().isFired();
    if (super.passes()) {
      return true;
    }
    onError();
    if (isLast) {
      stop();
    }
    return false;
  }

  @Override
  synchronized void onTimeout(Throwable error) {
    if (changeTo(Status.FAILED)) {
      String text = error == null ? FAILURE + "timed out" : FAILURE;
      context.reports().failed(version, text, error);
      String reason = error == null ? "" : ConfigReports.describe(error);
      context.reporter().accept(new ConfigException(text + reason, error));
    }
  }

  private void run(long firstDeadline) {
    awaitPass(firstDeadline);
    onPass();
    // An application that's shutting down isn't unhealthy.
    stop.listen(context.closing().listen(this::stop));
    while (true) {
      do {
        pause();
      } while (!isInRollout);
      awaitPass();
      onPass();
    }
  }

  private synchronized void onPass() {
    if (changeTo(Status.APPLIED)) {
      context.reports().applied(version);
    }
  }

  private synchronized void onError() {
    if (status == Status.UNREPORTED && changeTo(Status.APPLYING)) {
      context.reports().applying(version);
    }
  }

  /** Sets the status and returns whether it needs to be reported. */
  private boolean changeTo(Status next) {
    boolean isChange = status != next;
    status = next;
    return isChange && !stop.isFired();
  }
}
