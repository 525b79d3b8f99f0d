package quorate;

/**
 * A stream of changes for one reader. It connects at the first read, and resumes without a gap
 * after a failure. The iterator blocks, and throws what {@linkplain Quorate all calls} throw.
 *
 * <pre>{@code
 * try (var leaders = quorate.election("billing").observe()) {
 *   for (var leader : leaders) {
 *     route(leader);
 *   }
 * }
 * }</pre>
 */
public interface Subscription<T> extends Iterable<T>, AutoCloseable {
  /** Ends the iteration. Any thread can call it. */
  @Override
  void close();
}
