package quorate.internal;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.LongConsumer;
import java.util.function.LongSupplier;

/**
 * Paces new connections and new sessions, so that an overloaded fleet recovers by itself.
 *
 * <p>Handshakes are what overloads the members after a failover, and their duration shows that: an
 * election delays requests, but no handshake. So reconnects are spread over a <i>window</i> that
 * grows with the duration of the latest setup of a connection. The fastest setup is subtracted,
 * because a slow link is no overload.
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

  /** Counts the time for TCP and TLS of a new connection. */
  synchronized void onSetup(long durationMs) {
    fastestMs = hasConnected ? Math.min(fastestMs, durationMs) : durationMs;
    hasConnected = true;
    latestMs = durationMs;
    measuredAt = clock.getAsLong();
  }

  /** Counts the time after which the peer has closed a connection during the TLS handshake. */
  synchronized void onClosedHandshake(long durationMs) {
    latestMs = durationMs;
    measuredAt = clock.getAsLong();
  }

  synchronized long windowMs() {
    boolean isRecent = clock.getAsLong() - measuredAt <= MEASUREMENT_AGE_MAX_MS;
    long excessMs = isRecent ? latestMs - fastestMs : 0;
    return Math.max(WINDOW_MIN_MS, Math.min(WINDOW_PER_EXCESS * excessMs, WINDOW_MAX_MS));
  }

  /** Counts an attempt of a short request that got a member's response. */
  synchronized void onResponse(long durationMs) {
    responseMs = durationMs;
    respondedAt = clock.getAsLong();
  }

  /**
   * Returns the time for the first attempt of a request. It grows while members respond slowly,
   * because a timeout closes the connection, and the retry then costs them a handshake too.
   */
  synchronized long firstTimeoutMs() {
    boolean isRecent = clock.getAsLong() - respondedAt <= MEASUREMENT_AGE_MAX_MS;
    long timeoutMs = isRecent ? TIMEOUT_PER_RESPONSE * responseMs : 0;
    return Math.max(Transport.ATTEMPT_MS, Math.min(timeoutMs, FIRST_TIMEOUT_MAX_MS));
  }

  /** Returns when a stream may connect again, but not before its own backoff is over. */
  void await(Call call, long backoffMs) {
    long end = clock.getAsLong() + backoffMs;
    spread(call::sleep);
    call.sleep(end - clock.getAsLong());
  }

  /** Sleeps for a random part of the window. */
  void spread(LongConsumer sleep) {
    long windowMs = windowMs();
    sleep.accept(randomPart(windowMs));
    // Another connection can have met an overload meanwhile.
    long laterMs = windowMs();
    if (laterMs >= 2 * windowMs) {
      sleep.accept(randomPart(laterMs));
    }
  }

  /** Returns how long the retry of a request should wait. Without an overload, that is zero. */
  long retryDelayMs(Call call) {
    long windowMs = windowMs();
    return windowMs == WINDOW_MIN_MS ? 0 : Math.min(randomPart(windowMs), call.remainingMs() / 2);
  }

  /**
   * Delays the next session by a random time, because the clients that lose their sessions in one
   * outage would otherwise all return at once.
   */
  void postponeSessions(long maxMs) {
    reopenAt = clock.getAsLong() + randomPart(maxMs);
  }

  void onSessionOpened() {
    reopenAt = 0;
  }

  /** Returns when a session may open, or when {@code skipBackoff} completes. */
  void awaitReopening(Call call, CompletableFuture<?> skipBackoff) {
    call.await(skipBackoff, reopenAt);
  }

  private static long randomPart(long millis) {
    return ThreadLocalRandom.current().nextLong(millis + 1);
  }
}
