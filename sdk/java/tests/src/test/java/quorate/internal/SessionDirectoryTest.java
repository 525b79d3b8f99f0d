package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.lang.ref.Reference;
import java.lang.ref.WeakReference;
import java.nio.file.AccessDeniedException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;
import quorate.Held;
import quorate.Quorate;
import quorate.testing.TestMember;

/** Tests hosts on which the session directory can't work, and how long the client watches it. */
@EnabledOnOs(OS.LINUX)
@Timeout(value = 180, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class SessionDirectoryTest {
  @AutoClose private static final TestMember MEMBER = TestMember.start();

  @TempDir Path directory;

  @Test
  void unreadableBootIdFallsBackToTtl() {
    assertFallsBack(
        "the boot ID is unreadable",
        new Kernel() {
          @Override
          String bootId() throws IOException {
            throw new AccessDeniedException("boot_id");
          }
        });
  }

  @Test
  void fileSystemThatRefusesLiveSocketsFallsBackToTtl() {
    assertFallsBack(
        "refuses connections",
        new Kernel() {
          @Override
          boolean isRefused(Path socket) {
            return true;
          }
        });
  }

  @Test
  void watchStopsAtClose() throws InterruptedException {
    Quorate client = newClient(new Kernel());
    awaitWatching(true);
    client.close();
    awaitWatching(false);
    // Stay reachable, so that only closing can have stopped the watch.
    Reference.reachabilityFence(client);
  }

  @Test
  void watchDoesNotKeepClientAlive() throws InterruptedException {
    var core = new WeakReference<>(((DefaultQuorate) newClient(new Kernel())).core());
    while (!core.refersTo(null)) {
      System.gc();
      Thread.sleep(50);
    }
    awaitWatching(false);
  }

  private void assertFallsBack(String reason, Kernel kernel) {
    PrintStream original = System.err;
    var log = new ByteArrayOutputStream();
    System.setErr(new PrintStream(log, true, UTF_8));
    try (Quorate client = newClient(kernel);
        Held held = client.lock("job")) {
      // A membership has its own session.
      client.group("workers").join("a").close();
      held.check();
      assertEquals(List.of(), List.of(directory.toFile().list()));
    } finally {
      System.setErr(original);
    }
    List<String> warnings =
        log.toString(UTF_8).lines().filter(line -> line.contains(directory.toString())).toList();
    assertEquals(1, warnings.size(), warnings.toString());
    assertTrue(warnings.getFirst().contains(reason), warnings.getFirst());
  }

  private Quorate newClient(Kernel kernel) {
    Quorate.Builder builder =
        MEMBER
            .builder()
            .namespace("test-" + UUID.randomUUID())
            .ttl(Duration.ofMinutes(5))
            .sessionDir(directory);
    return ((DefaultBuilder) builder).build(kernel);
  }

  private static void awaitWatching(boolean expected) throws InterruptedException {
    while (isWatching() != expected) {
      Thread.sleep(50);
    }
  }

  private static boolean isWatching() {
    return Thread.getAllStackTraces().values().stream()
        .flatMap(Arrays::stream)
        .anyMatch(frame -> frame.getClassName().equals(DeathWatch.class.getName()));
  }
}
