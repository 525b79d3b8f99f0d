package quorate.internal;

import java.time.Duration;
import java.util.function.Supplier;

/**
 * The time until which no member can end a session. Its cases are in sdk/tests/deadlines.json.
 *
 * <p>Only a confirmed keepalive moves it. Heartbeats of the stream prove nothing, because a member
 * without a quorum sends them too.
 */
final class Lifetime {
  final long intervalMs;

  /** The rest of the TTL after the deadline, in which a holder must stop. */
  final Duration timeToStop;

  private final long deadlineMs;
  private final Supplier<Moment> clocks;

  /** When the client sent the newest confirmed keepalive, or the opening. */
  private volatile Moment sent;

  /** Reads the document of a session, which a request at the time {@code sent} has renewed. */
  Lifetime(Json session, Moment sent, Supplier<Moment> clocks) {
    this.clocks = clocks;
    this.sent = sent;
    intervalMs = session.number("keepalive_interval_ms");
    deadlineMs = session.number("client_deadline_ms");
    timeToStop = Duration.ofMillis(session.millis("ttl") - deadlineMs);
  }

  /** Counts a keepalive from its sending, if its response has come before the deadline. */
  synchronized void confirm(Moment sentAt) {
    if (holds() && sentAt.monotonicMs() >= sent.monotonicMs()) {
      sent = sentAt;
    }
  }

  Moment renewedAt() {
    return sent;
  }

  boolean holds() {
    return untilDeadlineMs() > 0;
  }

  long untilDeadlineMs() {
    return deadlineMs - elapsedMs();
  }

  boolean isKeepaliveDue() {
    return elapsedMs() >= intervalMs;
  }

  private long elapsedMs() {
    return clocks.get().millisSince(sent);
  }
}
