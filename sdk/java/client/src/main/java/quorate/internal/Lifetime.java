package quorate.internal;

import java.util.function.Supplier;

/**
 * The time until which no member can end a session. Its cases are in sdk/tests/deadlines.json.
 *
 * <p>A member ends it one TTL after the last keepalive, or one disconnect grace after a stream
 * broke. That can happen unnoticed, right after a keepalive. Heartbeats of the stream prove
 * nothing, because a member without a quorum sends them too.
 */
final class Lifetime {
  private static final long GRACE_MIN_MS = 1000;
  private static final long SILENCE_MAX_MS = 20_000;

  private final Supplier<Moment> clocks;
  private final long ttlMs;

  /** From the sending to the deadline. The rest of the TTL or the grace is for holders to stop. */
  private final long spanMs;

  /** When the client sent the newest confirmed keepalive, or the opening. */
  private volatile Moment sent;

  /** Begins at the sending of a confirmed request. The grace is null if the session has none. */
  Lifetime(long ttlMs, Long graceMs, Moment sent, Supplier<Moment> clocks) {
    this.clocks = clocks;
    this.ttlMs = ttlMs;
    this.sent = sent;
    long byGrace = graceMs == null ? Clock.NEVER : Math.max(graceMs, GRACE_MIN_MS) * 5 / 6;
    spanMs = Math.min(ttlMs * 2 / 3, byGrace);
  }

  /** Counts a keepalive from its sending, if its response has come before the deadline. */
  synchronized void confirm(Moment sentAt) {
    if (holds() && sentAt.monotonicMs() >= sent.monotonicMs()) {
      sent = sentAt;
    }
  }

  boolean holds() {
    return untilDeadlineMs() > 0;
  }

  long untilDeadlineMs() {
    return spanMs - elapsedMs();
  }

  boolean isKeepaliveDue() {
    return elapsedMs() >= spanMs / 2;
  }

  boolean isTtlOver() {
    return elapsedMs() >= ttlMs;
  }

  /** Returns how long the stream may be silent. Members send at least two lines in this time. */
  long silenceMaxMs() {
    return Math.min(ttlMs * 2 / 3, SILENCE_MAX_MS);
  }

  private long elapsedMs() {
    return clocks.get().millisSince(sent);
  }
}
