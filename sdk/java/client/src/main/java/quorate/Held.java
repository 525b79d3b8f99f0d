package quorate;

/**
 * A lock, permit or leadership that this client holds. The handle is its owner, not the thread that
 * has taken it. So you can pass it on, and release it in any thread.
 */
public interface Held extends Ownership, AutoCloseable {
  /**
   * Returns a value for the header {@code If-Lock}, with which Quorate refuses a write after a
   * loss.
   *
   * @throws UnsupportedOperationException for a semaphore or a read-write lock
   * @see WriteOptions#withFence
   */
  String fence();

  /**
   * Releases this. It waits for a member for a second at most, and then continues in the
   * background. A second call does nothing. Call it after a loss too, or the next holder may wait
   * until the TTL is over.
   *
   * @throws LockLostException if this was lost before, so the work may have overlapped with another
   *     holder's
   */
  @Override
  void close();
}
