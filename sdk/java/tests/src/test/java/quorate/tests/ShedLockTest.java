package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import quorate.Quorate;
import quorate.shedlock.QuorateLockProvider;

/** Tests what ShedLock expects of a lock provider. */
class ShedLockTest extends MemberFixture {
  private static final Duration SHORT = Duration.ofSeconds(3);

  @Test
  void lockIsExclusiveWithinNamespaceOfItsClient() {
    SimpleLock lock = lock(LONG, Duration.ZERO).orElseThrow();
    assertFalse(isFree());
    assertEquals(Optional.empty(), lock(LONG, Duration.ZERO));
    CompletableFuture.runAsync(lock::unlock).join();
    assertTrue(isFree());
  }

  @Test
  void expiredLockCannotBeExtended() throws Exception {
    SimpleLock expired = lock(SHORT, Duration.ZERO).orElseThrow();
    eventually(this::isFree);
    SimpleLock next = lock(LONG, Duration.ZERO).orElseThrow();
    assertEquals(Optional.empty(), expired.extend(LONG, Duration.ZERO));
    assertFalse(isFree());
    next.unlock();
  }

  @Test
  void unlockKeepsLockUntilMinimumHoldTimeElapses() throws Exception {
    Instant start = ClockProvider.now();
    lock(LONG, SHORT).orElseThrow().unlock();
    eventually(this::isFree);
    assertFalse(Instant.now().isBefore(start.plus(SHORT)));
  }

  @Test
  void unlockShortensLockLifetimeEvenIfClientCloses() throws Exception {
    try (Quorate other = newClient()) {
      var job = new LockConfiguration(ClockProvider.now(), "a job", LONG, SHORT);
      new QuorateLockProvider(other).lock(job).orElseThrow().unlock();
    }
    eventually(this::isFree);
  }

  @Test
  void unlockSucceedsAfterSessionIsDeleted() {
    SimpleLock lock = lock(LONG, LONG).orElseThrow();
    Map<?, ?> holder = (Map<?, ?>) read("locks/a%20job", "holder");
    client.request("DELETE", "sessions/" + holder.get("session"), null);
    lock.unlock();
    assertTrue(isFree());
  }

  @Test
  void extendNeverShortensLockLifetime() {
    SimpleLock extended =
        lock(LONG, Duration.ZERO)
            .flatMap(lock -> lock.extend(Duration.ofHours(1), Duration.ZERO))
            .flatMap(lock -> lock.extend(LONG, Duration.ZERO))
            .orElseThrow();
    Map<?, ?> holder = (Map<?, ?>) read("locks/a%20job", "holder");
    assertEquals("3600s", read("sessions/" + holder.get("session"), "ttl"));
    extended.unlock();
    assertTrue(isFree());
  }

  @Test
  void interruptedThreadCanUnlock() {
    SimpleLock lock = lock(LONG, Duration.ZERO).orElseThrow();
    Thread.currentThread().interrupt();
    lock.unlock();
    assertTrue(Thread.interrupted());
    assertTrue(isFree());
  }

  @Test
  void drainReleasesLockWhenAcquireWasInterruptedBeforeResponse() {
    Quorate real = newClient();
    InvocationHandler interruptsClaims =
        (proxy, method, arguments) -> {
          Object result = method.invoke(real, arguments);
          if (method.getName().equals("request") && arguments[1].toString().contains("/claims")) {
            Thread.currentThread().interrupt();
            throw new CancellationException();
          }
          return result;
        };
    var interrupted =
        (Quorate)
            Proxy.newProxyInstance(
                getClass().getClassLoader(), new Class<?>[] {Quorate.class}, interruptsClaims);
    var job = new LockConfiguration(ClockProvider.now(), "a job", LONG, Duration.ZERO);
    assertThrows(CancellationException.class, () -> new QuorateLockProvider(interrupted).lock(job));
    assertTrue(Thread.interrupted());
    real.close();
    assertTrue(isFree());
  }

  @Test
  void brokenLockCannotBeExtended() {
    SimpleLock broken = lock(LONG, Duration.ZERO).orElseThrow();
    MEMBER.loseLock(client, "a job");
    assertEquals(Optional.empty(), broken.extend(LONG, Duration.ZERO));
  }

  @Test
  void drainDoesNotWaitForExpiredOrDeniedLock() {
    lock(SHORT, Duration.ZERO).orElseThrow();
    lock(SHORT, Duration.ZERO);
    client.close(LONG); // Longer than the test's timeout.
  }

  @ParameterizedTest
  @CsvSource({"PT5S, PT4S, PT3.5S", "PT1S, PT0.5S, PT0S"})
  void lockIsFreeBeforeNextScheduledRun(Duration period, Duration atLeast, Duration jobTime)
      throws Exception {
    // A machine stall can make one attempt fail, but if the TTL were rounded, they would all fail.
    boolean wasInTime = false;
    for (int attempt = 0; attempt < 10 && !wasInTime; attempt++) {
      Instant start = ClockProvider.now().minus(jobTime);
      var job = new LockConfiguration(start, "a job", LONG, atLeast);
      new QuorateLockProvider(client).lock(job).orElseThrow().unlock();
      eventually(this::isFree);
      wasInTime = Instant.now().isBefore(start.plus(period));
    }
    assertTrue(wasInTime);
  }

  private Optional<SimpleLock> lock(Duration atMost, Duration atLeast) {
    return new QuorateLockProvider(client)
        .lock(new LockConfiguration(ClockProvider.now(), "a job", atMost, atLeast));
  }

  private boolean isFree() {
    return read("/v1/ns/" + namespace + "/locks/a%20job", "state").equals("free");
  }
}
