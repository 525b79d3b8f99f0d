package quorate.tests;

import static java.util.concurrent.TimeUnit.DAYS;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import quorate.ClosedException;
import quorate.LockLostException;
import quorate.Quorate;
import quorate.ReentrantLock;

/** Tests the adapter against the contract of {@code java.util.concurrent.locks.Lock}. */
class ReentrantLockTest extends MemberFixture {
  private final ReentrantLock lock = client.reentrantLock("job");
  private final List<Executable> acquisitions =
      List.of(lock::lock, lock::lockInterruptibly, lock::tryLock, () -> lock.tryLock(1, DAYS));

  @Test
  void onlyOutermostUnlockReleasesLock() throws Throwable {
    for (Executable acquisition : acquisitions) {
      acquisition.execute();
    }
    for (int i = 0; i < acquisitions.size(); i++) {
      assertEquals(lock.held().token(), holderToken());
      lock.unlock();
    }
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
    eventually(() -> read("locks/job", "state").equals("free"));
  }

  @Test
  void locksWithSameNameShareHoldsWithinOneClient() {
    lock.lock();
    assertTrue(client.reentrantLock("job").tryLock());
    client.reentrantLock("job").unlock();
    assertThrows(IllegalMonitorStateException.class, client.reentrantLock("other")::unlock);
    try (Quorate other = newClient()) {
      assertFalse(other.reentrantLock("job").tryLock());
    }
    lock.unlock();
  }

  @Test
  void otherThreadsCannotAcquireOrUnlockHeldLock() throws Exception {
    lock.lock();
    var other =
        new FutureTask<Void>(() -> {
          assertFalse(lock.tryLock());
          for (long millis : new long[] {Long.MIN_VALUE, 0, 50}) {
            assertFalse(lock.tryLock(millis, MILLISECONDS));
          }
          assertThrows(IllegalMonitorStateException.class, lock::unlock);
          assertThrows(IllegalMonitorStateException.class, lock::held);
          return null;
        });
    new Thread(other).start();
    other.get();
    lock.unlock();
  }

  @Test
  void reentryAfterLossThrowsUntilThreadUnlocks() throws Exception {
    lock.lock();
    lock.lock();
    long lostToken = lock.held().token();
    MEMBER.loseLock(client, "job");
    lock.held().lost().toCompletableFuture().get();
    acquisitions.forEach(acquisition -> assertThrows(LockLostException.class, acquisition));
    lock.unlock();
    assertThrows(LockLostException.class, lock::unlock);

    lock.lock();
    assertTrue(lock.held().token() > lostToken);
    lock.unlock();
  }

  @Test
  void unlockingLostLockDoesNotAffectNextThread() throws Exception {
    lock.lock();
    MEMBER.loseLock(client, "job");
    lock.held().lost().toCompletableFuture().get();
    var next = new FutureTask<>(() -> lock.tryLock(1, DAYS) ? lock.held() : null);
    new Thread(next).start();
    try (var held = next.get()) {
      assertThrows(LockLostException.class, lock::unlock);
      assertEquals(held.token(), holderToken());
    }
  }

  @Test
  void pendingInterruptFailsOnlyInterruptibleMethods() {
    Thread.currentThread().interrupt();
    assertTrue(lock.tryLock());
    lock.lock();
    assertThrows(InterruptedException.class, lock::lockInterruptibly);
    assertFalse(Thread.currentThread().isInterrupted());

    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> lock.tryLock(0, DAYS));
    lock.unlock();
    lock.unlock();
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
  }

  @Test
  void interruptedTryLockLeavesWaitQueue() throws Exception {
    lock.lock();
    Future<Boolean> isInterrupted =
        interruptOnceQueued(() -> {
          assertThrows(InterruptedException.class, () -> lock.tryLock(Long.MAX_VALUE, DAYS));
          return Thread.interrupted();
        });
    assertFalse(isInterrupted.get());
    eventually(() -> read("locks/job", "waiting").equals(0L));
    lock.unlock();
  }

  @Test
  void lockKeepsWaitingAfterInterrupt() throws Exception {
    lock.lock();
    Future<Boolean> isInterrupted =
        interruptOnceQueued(() -> {
          lock.lock();
          lock.unlock();
          return Thread.interrupted();
        });
    lock.unlock();
    assertTrue(isInterrupted.get());
  }

  @Test
  void closingClientFailsReentriesAndNewAcquisitions() {
    lock.lock();
    client.close(Duration.ZERO);
    assertThrows(LockLostException.class, lock::tryLock);
    assertThrows(LockLostException.class, lock::unlock);
    acquisitions.forEach(acquisition -> assertThrows(ClosedException.class, acquisition));
  }

  private Object holderToken() {
    return ((Map<?, ?>) read("locks/job", "holder")).get("token");
  }

  private <T> Future<T> interruptOnceQueued(Callable<T> waiter) throws InterruptedException {
    var result = new FutureTask<>(waiter);
    Thread thread = new Thread(result);
    thread.start();
    eventually(() -> result.isDone() || read("locks/job", "waiting").equals(1L));
    thread.interrupt();
    return result;
  }
}
