package quorate.internal;

/**
 * The time until which no member can end a session.
 *
 * <p>A member ends it one TTL after the last keepalive, or one disconnect grace after its stream
 * broke. The client may not notice that break, so it counts the grace from the stream's last line.
 */
final class Lifetime {
  /** The rest of the grace is for a line that was long on its way. */
  private static final double GRACE_SAFETY_FACTOR = 5.0 / 6;

  /** With a shorter grace, members send heartbeats no more often. */
  private static final long GRACE_MIN_MS = 1000;

  private static final long SILENCE_MAX_MS = 20_000;
  private static final long PAUSE_MIN_MS = 500;

  private final long safeTtlMs;
  private final long graceMs;
  private final long safeGraceMs;
  private volatile long lastKeepalive;
  private volatile long lastHeartbeat;
  private long lastRunning = Clock.now();
  private long lastPause;

  Lifetime(long safeTtlMs, long graceMs, long openedAt) {
    this.safeTtlMs = safeTtlMs;
    this.graceMs = Math.max(graceMs, GRACE_MIN_MS);
    this.safeGraceMs = (long) (this.graceMs * GRACE_SAFETY_FACTOR);
    this.lastKeepalive = openedAt;
  }

  long deadline() {
    long byTtl = lastKeepalive + safeTtlMs;
    long byDisconnect = lastContact() + safeGraceMs;
    return Math.min(byTtl, byDisconnect);
  }

  long keepaliveDue() {
    return Math.min(lastKeepalive + safeTtlMs / 2, lastContact() + safeGraceMs / 2);
  }

  /** Returns how long the stream may be silent. Members send a line twice as often. */
  long silenceMaxMs() {
    return Math.min(Math.min(safeTtlMs, graceMs / 2), SILENCE_MAX_MS);
  }

  /** Notes a successful keepalive, by the time at which it was sent. */
  synchronized void onKeepalive(long sentAt) {
    lastKeepalive = Math.max(lastKeepalive, sentAt);
  }

  /** Notices a pause of the process, during which lines age in a buffer. */
  synchronized void noteRunning() {
    long now = Clock.now();
    if (now - lastRunning > Math.max(graceMs - safeGraceMs, PAUSE_MIN_MS)) {
      lastPause = now;
    }
    lastRunning = now;
  }

  /** Counts a line of the stream. After a pause, a keepalive must succeed first. */
  synchronized void onLine() {
    noteRunning();
    if (lastKeepalive >= lastPause) {
      lastHeartbeat = lastRunning;
    }
  }

  long lastHeartbeat() {
    return lastHeartbeat;
  }

  /** Sets the time of the last line, or {@code Clock.NEVER} while the grace cannot begin. */
  void setLastHeartbeat(long time) {
    lastHeartbeat = time;
  }

  private long lastContact() {
    return Math.max(lastKeepalive, lastHeartbeat);
  }
}
