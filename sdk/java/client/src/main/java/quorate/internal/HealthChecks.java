package quorate.internal;

import java.util.concurrent.FutureTask;
import quorate.ConfigException;

/** Calls the program's health check for one release, and reports each change of its result. */
final class HealthChecks {
  private enum Status {
    UNREPORTED,
    APPLYING,
    APPLIED,
    FAILED
  }

  private static final long INTERVAL_MS = 1000;

  /** How long checks may fail after a pass. One lost request must not roll a release back. */
  private static final long TOLERANCE_MS = 10_000;

  private static final String FAILURE = "the health check did not pass: ";

  volatile boolean isInRollout;

  private final ConfigContext context;
  private final long version;
  private final Signal stop;
  private Status status = Status.UNREPORTED;

  /** The last error since the last pass, or null. */
  private Throwable error;

  HealthChecks(ConfigContext context, long version, Signal stop) {
    this.context = context;
    this.version = version;
    this.stop = stop;
  }

  /** Checks until the first pass, which is due by the deadline, and then during a rollout. */
  void start(long deadline) {
    var task = new FutureTask<Void>(() -> run(deadline), null);
    stop.listen(() -> task.cancel(true));
    context.core().background.execute(task);
  }

  /** Ends the checks. They report nothing after this has returned. */
  synchronized void stop() {
    stop.fire();
  }

  private void run(long firstDeadline) {
    Call call = Call.until(stop);
    long toleranceMs = Math.min(TOLERANCE_MS, context.options().applyTimeout().toMillis());
    for (long deadline = firstDeadline; ; deadline = Clock.now() + toleranceMs) {
      Alarm alarm = Alarm.at(deadline, context.core().background, this::onTimeout);
      try {
        while (!passes()) {
          call.sleep(INTERVAL_MS);
        }
      } finally {
        alarm.cancel();
      }
      onPass();
      do {
        call.sleep(INTERVAL_MS);
      } while (!isInRollout);
    }
  }

  private boolean passes() {
    try {
      context.options().health().check();
      return true;
    } catch (Exception | Error e) {
      onError(e);
      return false;
    } finally {
      // Only the signal ends the checks, and not an interrupt that the program has left behind.
      Thread.interrupted();
    }
  }

  private synchronized void onPass() {
    error = null;
    if (changeTo(Status.APPLIED)) {
      context.reports().applied(version);
    }
  }

  private synchronized void onError(Throwable cause) {
    error = cause;
    if (status == Status.UNREPORTED && changeTo(Status.APPLYING)) {
      context.reports().applying(version);
    }
  }

  private synchronized void onTimeout() {
    if (changeTo(Status.FAILED)) {
      String reason = error == null ? "it did not return" : ConfigReports.describe(error);
      context.reports().failed(version, FAILURE, reason);
      context.reporter().accept(new ConfigException(FAILURE + reason, error));
    }
  }

  /** Returns whether the status needs a report. */
  private boolean changeTo(Status next) {
    boolean isChange = status != next;
    status = next;
    return isChange && !stop.isFired();
  }
}
