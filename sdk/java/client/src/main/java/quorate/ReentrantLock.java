package quorate;

import java.util.concurrent.locks.Lock;

/**
 * A Quorate lock for code that expects a {@link Lock}, such as Spring Integration.
 *
 * <p>Unlike a {@link Held}, this lock is owned by the thread that acquired it, and that thread can
 * acquire it again. Call {@link #unlock} once for each successful acquisition. A thread that exits
 * without unlocking blocks every other process until this client is closed.
 *
 * <pre>{@code
 * var lock = quorate.reentrantLock("nightly");
 * lock.lock();
 * try {
 *   payInvoices(lock.held().token());
 * } finally {
 *   lock.unlock();
 * }
 * }</pre>
 *
 * <p><b>The lock can be lost at any time, and the thread isn't interrupted when that happens.</b>
 * Each reentry calls {@link Held#check}, so after a loss all four acquisition methods throw {@link
 * LockLostException} and leave the hold count unchanged. Once the thread has released all of its
 * holds, it can compete for the lock again.
 *
 * <p>During an outage, {@code lock} and {@code lockInterruptibly} keep waiting, while {@code
 * tryLock} throws {@link UnavailableException} after retrying for at least 7 seconds. Once the
 * client starts closing, new acquisitions throw {@link ClosedException}, and current holders lose
 * the lock if they outlast the drain.
 *
 * <p>An interrupt doesn't stop {@code lock()} or {@code tryLock()}, but it does send a waiting
 * thread to the back of the queue. Calling {@code newCondition} throws {@link
 * UnsupportedOperationException}.
 */
public interface ReentrantLock extends Lock {
  /**
   * Returns the current thread's handle, which provides the fencing token and the loss signal. The
   * handle stays the same across reentries. Call {@link #unlock} instead of closing it.
   *
   * @throws IllegalMonitorStateException if the current thread hasn't acquired the lock
   */
  Held held();

  /**
   * Decrements the hold count, and releases the lock when the count reaches zero.
   *
   * @throws IllegalMonitorStateException if the current thread hasn't acquired the lock
   * @throws LockLostException if this was the last hold and the lock had been lost. The hold count
   *     is still decremented.
   */
  @Override
  void unlock();
}
