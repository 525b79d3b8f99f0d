package quorate.internal;

import java.util.concurrent.ThreadLocalRandom;

/** Exponential backoff with jitter. */
final class Backoff {
  private static final long FIRST_MS = 50;

  private final long maxMs;
  private long currentMs = FIRST_MS;

  Backoff(long maxMs) {
    this.maxMs = maxMs;
  }

  long nextMs() {
    long delayMs = ThreadLocalRandom.current().nextLong(currentMs / 2, currentMs);
    currentMs = Math.min(2 * currentMs, maxMs);
    return delayMs;
  }

  void reset() {
    currentMs = FIRST_MS;
  }
}
