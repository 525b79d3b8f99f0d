package quorate;

/**
 * A number that many clients change. It starts at zero.
 *
 * <pre>{@code
 * long hits = quorate.counter("hits").add(1);
 * }</pre>
 */
public interface Counter {
  /** Adds a difference, which may be negative, and returns the new value. Retries count once. */
  long add(long by);

  /** Returns the value. */
  long get();

  /** Replaces the value. */
  void set(long value);
}
