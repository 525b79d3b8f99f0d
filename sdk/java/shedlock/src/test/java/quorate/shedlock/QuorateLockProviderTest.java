package quorate.shedlock;

import static org.junit.jupiter.api.Assertions.*;

import java.time.*;
import java.util.*;
import java.util.concurrent.*;
import net.javacrumbs.shedlock.core.*;
import org.junit.jupiter.api.*;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import quorate.Quorate;

/** What ShedLock expects of a lock provider, with a member at {@code QUORATE}. */
@EnabledIfEnvironmentVariable(named = "QUORATE", matches = ".+")
class QuorateLockProviderTest {
    private static final Duration SHORT = Duration.ofSeconds(10), LONG = Duration.ofMinutes(5);

    private final Quorate client = new Quorate();
    private final QuorateLockProvider locks = new QuorateLockProvider(client, "shedlock-" + UUID.randomUUID());

    @AfterEach
    void close() { client.close(); }

    @Test
    void aLockExcludesOthersUntilItIsUnlocked() {
        for (int run = 0; run < 3; run++) {
            SimpleLock lock = lock("a job/1", LONG, Duration.ZERO).orElseThrow();
            assertTrue(isLocked("a job/1"));
            assertFalse(isLocked("a job/2"));
            lock.unlock();
        }
        assertFalse(isLocked("a job/1"));
    }

    @Test
    void aLockEndsAfterLockAtMostFor() {
        SimpleLock lost = lock("job", SHORT, Duration.ZERO).orElseThrow();
        awaitUnlocked("job");
        SimpleLock next = lock("job", LONG, Duration.ZERO).orElseThrow();
        assertEquals(Optional.empty(), lost.extend(LONG, Duration.ZERO));
        assertTrue(isLocked("job"), "the first holder has no power over the lock of the next one");
        next.unlock();
    }

    @Test
    void aLockIsKeptForLockAtLeastFor() {
        long begin = System.nanoTime();
        lock("job", LONG, SHORT).orElseThrow().unlock();
        assertTrue(isLocked("job"));
        awaitUnlocked("job");
        assertTrue(System.nanoTime() - begin >= SHORT.toNanos());
    }

    @Test
    void aLockCanBeExtendedOnce() {
        long begin = System.nanoTime();
        SimpleLock lock = lock("job", SHORT, Duration.ZERO).orElseThrow();
        SimpleLock extended = lock.extend(SHORT.multipliedBy(2), Duration.ZERO).orElseThrow();
        assertThrows(IllegalStateException.class, lock::unlock);
        assertThrows(IllegalStateException.class, () -> lock.extend(LONG, Duration.ZERO));
        awaitUnlocked("job");
        assertTrue(System.nanoTime() - begin >= SHORT.toNanos() * 2);
        extended.unlock();
    }

    @Test
    void onlyOneThreadHoldsTheLock() throws Exception {
        int[] count = {0};
        var threads = Executors.newFixedThreadPool(4);
        var done = new ArrayList<Future<?>>();
        for (int thread = 0; thread < 4; thread++) done.add(threads.submit(() -> {
            for (int run = 0; run < 10;) {
                Optional<SimpleLock> lock = lock("counter", LONG, Duration.ZERO);
                if (lock.isEmpty()) continue;
                int before = count[0];
                Thread.yield();
                count[0] = before + 1;
                lock.get().unlock();
                run++;
            }
        }));
        for (Future<?> each : done) each.get();
        threads.shutdown();
        assertEquals(40, count[0]);
    }

    private Optional<SimpleLock> lock(String name, Duration atMost, Duration atLeast) {
        return locks.lock(new LockConfiguration(ClockProvider.now(), name, atMost, atLeast));
    }

    private boolean isLocked(String name) {
        Optional<SimpleLock> lock = lock(name, LONG, Duration.ZERO);
        lock.ifPresent(SimpleLock::unlock);
        return lock.isEmpty();
    }

    private void awaitUnlocked(String name) {
        assertTimeoutPreemptively(Duration.ofSeconds(60), () -> {
            while (isLocked(name)) Thread.onSpinWait();
        });
    }
}
