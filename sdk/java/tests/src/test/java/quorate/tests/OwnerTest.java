package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import quorate.Held;
import quorate.LockLostException;
import quorate.LockOptions;
import quorate.Quorate;
import quorate.QuorateException;

/** Tests that a lock belongs to its handle, no matter which thread acquired it. */
class OwnerTest extends MemberFixture {
  @Test
  void reusedPoolThreadWaitsUntilAnotherThreadReleasesLock() throws Exception {
    ExecutorService pool = Executors.newSingleThreadExecutor();
    try {
      Held first = pool.submit(() -> client.lock("job")).get();
      Future<Held> second = pool.submit(() -> client.lock("job"));
      eventually(() -> second.isDone() || read("locks/job", "waiting").equals(1L));
      assertFalse(second.isDone());
      first.close();
      try (Held next = second.get()) {
        assertTrue(next.token() > first.token());
      }
    } finally {
      pool.shutdownNow();
    }
  }

  @Test
  void nestedLockIsLoggedWithStackTrace() {
    var log = new ByteArrayOutputStream();
    PrintStream original = System.err;
    System.setErr(new PrintStream(log));
    try (Held outer = client.lock("job")) {
      // A stall may use up the wait before the claim is queued.
      for (int attempt = 0; attempt < 20 && !log.toString().contains("this thread"); attempt++) {
        assertThrows(QuorateException.class, () -> client.lock("job", Duration.ofMillis(500)));
      }
      outer.check();
    } finally {
      System.setErr(original);
    }
    assertTrue(log.toString().contains("nestedLockIsLoggedWithStackTrace"));
  }

  @Test
  void readersOnSameThreadGetSeparateClaimsInOneSession() {
    try (Held outer = client.rwLock("catalog").read();
        Held inner = client.rwLock("catalog").read()) {
      assertNotEquals(outer.token(), inner.token());
      assertEquals(1, ((List<?>) read("sessions", "items")).size());
    }
  }

  @Test
  void closingClientDoesNotReleaseHeldLock() {
    Quorate closing = newClient();
    Held held = closing.lock("job");
    closing.close(Duration.ZERO);
    assertThrows(LockLostException.class, held::check);
    assertHolder(held);
  }

  @Test
  void lockStaysHeldPastTimeLimitUntilHolderStops() throws Exception {
    Held held = client.lock("job", LockOptions.DEFAULT.withHoldAtMost(Duration.ofMillis(1)));
    held.lost().toCompletableFuture().get();
    // This waits for a write, which is ordered after any release that the loss triggered.
    client.lock("other").close();
    assertHolder(held);
    assertThrows(LockLostException.class, held::close);
    eventually(() -> read("locks/job", "state").equals("free"));
  }

  private void assertHolder(Held held) {
    assertEquals("held", read("locks/job", "state"));
    assertEquals(held.token(), ((Map<?, ?>) read("locks/job", "holder")).get("token"));
  }
}
