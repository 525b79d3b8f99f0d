package quorate.internal;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.LongConsumer;
import java.util.function.LongSupplier;

/**
 * Paces new connections and sessions so that an overloaded fleet can recover on its own.
 *
 * <p>After a failover, the members can be overloaded by handshakes. We detect this by timing the
 * handshakes, since an election delays requests but not handshakes. Reconnects are then spread over
 * a <i>window</i> that grows with the latest connection setup time. We first subtract the fastest
 * setup time, so that a slow link isn't mistaken for overload.
 */
final class Reconnects {
  private static final long WINDOW_MIN_MS = 1000;
  private static final long WINDOW_MAX_MS = 20_000;
  private static final long WINDOW_PER_EXCESS = 20;
  private static final long MEASUREMENT_AGE_MAX_MS = 30_000;
  private static final long TIMEOUT_PER_RESPONSE = 4;
  private static final long FIRST_TIMEOUT_MAX_MS = 20_000;

  private final LongSupplier clock;
  private boolean hasConnected;
  private long fastestMs;
  private long latestMs;
  private long measuredAt;
  private long responseMs;
  private long respondedAt;

  /** The end of the backoff after a missed deadline. */
  private volatile long reopenAt;

  Reconnects(LongSupplier clock) {
    this.clock = clock;
  }

  /** Records how long TCP and TLS setup took for a new connection. */
  synchronized void onSetup(long durationMs) {
    fastestMs = hasConnected ? Math.min(fastestMs, durationMs) : durationMs;
    hasConnected = true;
    latestMs = durationMs;
    measuredAt = clock.getAsLong();
  }

  /** Records how long the peer took to close a connection in the middle of the TLS handshake. */
  synchronized void onClosedHandshake(long durationMs) {
    latestMs = durationMs;
    measuredAt = clock.getAsLong();
  }

  synchronized long windowMs() {
    boolean isRecent = clock.getAsLong() - measuredAt <= MEASUREMENT_AGE_MAX_MS;
    long excessMs = isRecent ? latestMs - fastestMs : 0;
    return Math.clamp(WINDOW_PER_EXCESS * excessMs, WINDOW_MIN_MS, WINDOW_MAX_MS);
  }

  /** Records how long a member took to answer one attempt at a short request. */
  synchronized void onResponse(long durationMs) {
    responseMs = durationMs;
    respondedAt = clock.getAsLong();
  }

  /**
   * Returns the timeout for a first attempt. It grows while members are slow, because timing out
   * closes the connection, and the retry then costs the members an extra handshake.
   */
  synchronized long firstTimeoutMs() {
    boolean isRecent = clock.getAsLong() - respondedAt <= MEASUREMENT_AGE_MAX_MS;
    long timeoutMs = isRecent ? TIMEOUT_PER_RESPONSE * responseMs : 0;
    return Math.clamp(timeoutMs, Transport.ATTEMPT_MS, FIRST_TIMEOUT_MAX_MS);
  }

  /** Blocks until a stream may reconnect, which takes at least the stream's own backoff. */
  void await(Call call, long backoffMs) {
    long end = clock.getAsLong() + backoffMs;
    spread(call::sleep);
    call.sleep(end - clock.getAsLong());
  }

  /** Sleeps for a random fraction of the window. */
  void spread(LongConsumer sleep) {
    long windowMs = windowMs();
    sleep.accept(randomPart(windowMs));
    // Another connection may have run into overload in the meantime.
    long laterMs = windowMs();
    if (laterMs >= 2 * windowMs) {
      sleep.accept(randomPart(laterMs));
    }
  }

  /** Returns how long to delay a request's retry, which is 0 unless there's overload. */
  long retryDelayMs(Call call) {
    long windowMs = windowMs();
    return windowMs == WINDOW_MIN_MS ? 0 : Math.min(randomPart(windowMs), call.remainingMs() / 2);
  }

  /**
   * Delays the next session by a random amount. Otherwise, all of the clients that lost their
   * sessions in the same outage would come back at once.
   */
  void postponeSessions(long maxMs) {
    reopenAt = clock.getAsLong() + randomPart(maxMs);
  }

  void onSessionOpened() {
    reopenAt = 0;
  }

  /** Blocks until a session may be opened or {@code skipBackoff} completes. */
  void awaitReopening(Call call, CompletableFuture<?> skipBackoff) {
    call.await(skipBackoff, reopenAt);
  }

  private static long randomPart(long millis) {
    return ThreadLocalRandom.current().nextLong(millis + 1);
  }
}
