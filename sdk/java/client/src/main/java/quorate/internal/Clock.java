package quorate.internal;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** A monotonic clock that counts milliseconds. */
final class Clock {
  /** A time that's never reached, but is small enough to add to without overflowing. */
  static final long NEVER = Long.MAX_VALUE / 4;

  /** A century, which is as good as forever and still fits in a long as nanoseconds. */
  private static final long DURATION_MAX_MS = TimeUnit.DAYS.toMillis(100 * 365);

  private static final long ORIGIN_NANOS = System.nanoTime();

  private Clock() {}

  static long now() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - ORIGIN_NANOS);
  }

  /** Converts a duration to milliseconds, capped so that it's safe in any timer or sum. */
  static long millis(Duration duration) {
    return Math.min(TimeUnit.MILLISECONDS.convert(duration), DURATION_MAX_MS);
  }

  /** Returns the end time of a wait that starts now. A null wait never ends. */
  static long after(Duration wait) {
    if (wait == null) {
      return NEVER;
    }
    Arguments.require(!wait.isNegative(), "wait duration must not be negative");
    return now() + millis(wait);
  }

  /** Formats a duration for the REST API, or returns null if the duration is null. */
  static String format(Duration duration) {
    return duration == null ? null : millis(duration) + "ms";
  }
}
