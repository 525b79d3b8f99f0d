package quorate.internal;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.io.RandomAccessFile;

/**
 * A timestamp for measuring a holder's deadlines. We never use the wall clock, because an operator
 * or NTP can step it.
 *
 * <p>The JVM's monotonic clock stops while Linux is suspended, and calling {@code clock_gettime}
 * would require every application to pass {@code --enable-native-access}. We therefore also read
 * {@code /proc/uptime}, which exposes {@code CLOCK_BOOTTIME} with a granularity of 10 ms. If that
 * file is missing, we rely on the monotonic clock alone.
 *
 * @param uptimeMs the system's uptime, or 0 if it's unknown
 */
record Moment(long monotonicMs, long uptimeMs) {
  /**
   * We keep this file open so that a read doesn't need a new descriptor. We don't use a channel,
   * because an interrupt would close it.
   */
  private static final RandomAccessFile UPTIME = openUptime();

  static Moment now() {
    return new Moment(Clock.now(), UPTIME == null ? 0 : readUptimeMs());
  }

  /** Returns the elapsed time according to whichever clock has advanced more. */
  long millisSince(Moment earlier) {
    long byUptime = earlier.uptimeMs == 0 ? 0 : uptimeMs - earlier.uptimeMs;
    return Math.max(monotonicMs - earlier.monotonicMs, byUptime);
  }

  private static RandomAccessFile openUptime() {
    try {
      return new RandomAccessFile("/proc/uptime", "r");
    } catch (IOException e) {
      return null;
    }
  }

  /** Reads the first number from a line like {@code 1021.52 164.98}. */
  private static synchronized long readUptimeMs() {
    try {
      byte[] bytes = new byte[64];
      UPTIME.seek(0);
      String line = new String(bytes, 0, UPTIME.read(bytes), US_ASCII);
      return Math.round(1000 * Double.parseDouble(line.substring(0, line.indexOf(' '))));
    } catch (IOException | IndexOutOfBoundsException | NumberFormatException e) {
      return 0;
    }
  }
}
