package quorate.internal;

/**
 * A reading of both clocks. The monotonic clock stops while the machine is suspended, and an
 * operator can set the wall clock back.
 */
record Moment(long monotonicMs, long wallMs) {
  static Moment now() {
    return new Moment(Clock.now(), System.currentTimeMillis());
  }

  /** Returns the elapsed time by the clock that has advanced more. */
  long millisSince(Moment earlier) {
    return Math.max(monotonicMs - earlier.monotonicMs, wallMs - earlier.wallMs);
  }
}
