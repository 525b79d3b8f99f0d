package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.CountDownLatch;
import net.javacrumbs.shedlock.core.LockConfiguration;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import quorate.Quorate;
import quorate.shedlock.QuorateLockProvider;

/**
 * A holder that calls {@code System.exit} waits for the shutdown hook, so the hook must not wait
 * for that holder.
 */
class ExitTest extends MemberFixture {
  private static final int STATUS = 7;

  /**
   * A program whose main thread exits while holding two locks, and whose leader exits during the
   * drain.
   */
  @EnableAutoConfiguration
  static class Program {
    /** Longer than the test's timeout. */
    private static final Duration HOUR = Duration.ofHours(1);

    public static void main(String[] arguments) throws InterruptedException {
      Quorate client = arguments[0].equals("spring") ? fromSpring() : withHook();
      var running = new CountDownLatch(2);
      var draining = new CountDownLatch(1);
      client
          .election("e")
          .run(
              "a",
              term -> {
                running.countDown();
                term.awaitEnd(HOUR);
                draining.countDown();
                System.exit(STATUS);
              });
      client
          .queue("jobs")
          .work(message -> {
            running.countDown();
            draining.await();
            Thread.sleep(1500); // Outlasts the drain's extra second.
          });
      client.lock("plain");
      new QuorateLockProvider(client)
          .lock(new LockConfiguration(Instant.now(), "shed", HOUR, Duration.ZERO));
      running.await();
      System.exit(STATUS);
    }

    private static Quorate withHook() {
      Quorate client = Quorate.builder().ttl(HOUR).build();
      Runtime.getRuntime().addShutdownHook(new Thread(() -> client.close(HOUR)));
      return client;
    }

    private static Quorate fromSpring() {
      return new SpringApplicationBuilder(Program.class)
          .properties("spring.main.banner-mode=off", "quorate.ttl=1h", "quorate.drain=1h")
          .run()
          .getBean(Quorate.class);
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"plain", "spring"})
  void shutdownHookDrainsWorkAndLetsClaimsExpire(String hook) throws Exception {
    client.queue("jobs").send("a");
    var program =
        new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
            "-XX:TieredStopAtLevel=1",
            "--class-path=" + System.getProperty("java.class.path"),
            Program.class.getName(),
            hook);
    program.environment().keySet().removeIf(name -> name.startsWith("QUORATE"));
    program.environment().put("QUORATE", MEMBER.url());
    program.environment().put("QUORATE_NAMESPACE", namespace);
    Process process = program.inheritIO().start();
    try {
      assertEquals(STATUS, process.waitFor());
    } finally {
      process.destroyForcibly();
    }
    assertEquals(0L, read("queues/jobs", "messages"));
    assertEquals("held", read("locks/plain", "state"));
    assertEquals("held", read("locks/shed", "state"));
    assertTrue(client.election("e").leader().isPresent());
  }
}
