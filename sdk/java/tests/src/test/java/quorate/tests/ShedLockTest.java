package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.Test;
import quorate.shedlock.QuorateLockProvider;

/** What ShedLock expects of a lock provider. */
class ShedLockTest extends MemberFixture {
  private static final Duration SHORT = Duration.ofSeconds(3);

  @Test
  void aLockExcludesOthersInTheNamespaceOfItsClient() {
    SimpleLock lock = lock(LONG, Duration.ZERO).orElseThrow();
    assertFalse(isFree());
    assertEquals(Optional.empty(), lock(LONG, Duration.ZERO));
    lock.unlock();
    assertTrue(isFree());
  }

  @Test
  void anExpiredLockCannotBeExtended() throws Exception {
    SimpleLock expired = lock(SHORT, Duration.ZERO).orElseThrow();
    eventually(this::isFree);
    lock(LONG, Duration.ZERO).orElseThrow();
    assertEquals(Optional.empty(), expired.extend(LONG, Duration.ZERO));
    assertFalse(isFree());
  }

  @Test
  void aLockIsKeptForLockAtLeastFor() throws Exception {
    Instant start = ClockProvider.now();
    lock(LONG, SHORT).orElseThrow().unlock();
    eventually(this::isFree);
    assertFalse(Instant.now().isBefore(start.plus(SHORT)));
  }

  @Test
  void anExtensionSetsANewLifetime() {
    SimpleLock extended =
        lock(LONG, Duration.ZERO)
            .orElseThrow()
            .extend(Duration.ofHours(1), Duration.ZERO)
            .orElseThrow();
    Map<?, ?> holder = (Map<?, ?>) read("locks/a%20job", "holder");
    assertEquals("3600s", read("sessions/" + holder.get("session"), "ttl"));
    extended.unlock();
    assertTrue(isFree());
  }

  private Optional<SimpleLock> lock(Duration atMost, Duration atLeast) {
    return new QuorateLockProvider(client)
        .lock(new LockConfiguration(ClockProvider.now(), "a job", atMost, atLeast));
  }

  private boolean isFree() {
    return read("/v1/ns/" + namespace + "/locks/a%20job", "state").equals("free");
  }
}
