package quorate;

/**
 * A stream of changes for a single reader. It connects on the first read and resumes without gaps
 * after a failure. The iterator blocks, and can throw the same exceptions as {@linkplain Quorate
 * any other call}. Once the stream has connected, rejections are reported and retried instead.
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
  /** Stops the iteration. This can be called from any thread. */
  @Override
  void close();
}
