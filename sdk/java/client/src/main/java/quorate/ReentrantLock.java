package quorate;

import java.util.concurrent.locks.Lock;

/**
 * A Quorate lock for code that expects a {@link Lock}, such as Spring Integration. Unlike a {@link
 * Held}, it belongs to the thread that acquired it. That thread can acquire it again, and must call
 * {@link #unlock} once for each successful acquisition. If a thread ends without unlocking, every
 * other process stays blocked until this client closes.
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
 * <p><b>The lock can be lost at any time</b>, and the thread isn't interrupted when that happens.
 * Every re-entry calls {@link Held#check}, so after a loss, all four ways of acquiring the lock
 * throw {@link LockLostException} and leave the hold count unchanged. Once the thread has unlocked
 * all of its holds, it can compete for the lock again.
 *
 * <p>During an outage, {@code lock} and {@code lockInterruptibly} keep waiting, while {@code
 * tryLock} throws {@link UnavailableException} after retrying for at least 3 seconds. Once the
 * client starts closing, new acquisitions throw {@link ClosedException}, and current holders lose
 * the lock if they outlast the drain.
 *
 * <p>An interrupt doesn't stop {@code lock()} or {@code tryLock()}, although a waiting thread goes
 * to the back of the line. {@code newCondition} throws {@link UnsupportedOperationException}.
 */
public interface ReentrantLock extends Lock {
  /**
   * Returns the current thread's handle, which has the fencing token and the loss signal. It stays
   * the same across re-entries. Don't close it; call {@link #unlock} instead.
   *
   * @throws IllegalMonitorStateException if the current thread hasn't acquired the lock
   */
  Held held();

  /**
   * Gives up one of the current thread's holds, and releases the lock if it was the last one.
   *
   * @throws IllegalMonitorStateException if the current thread hasn't acquired the lock
   * @throws LockLostException if this was the last hold and the lock had been lost. The hold is
   *     still given up
   */
  @Override
  void unlock();
}
