package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import net.javacrumbs.shedlock.core.LockConfiguration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.beans.BeansException;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.context.properties.bind.BindException;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import quorate.ClosedException;
import quorate.Quorate;
import quorate.shedlock.QuorateLockProvider;
import quorate.testing.TestMember;

/** Tests the starter in a real application context. */
class SpringBootTest extends MemberFixture {
  @EnableAutoConfiguration
  @EnableScheduling
  static class Application {
    /**
     * Increments a counter on startup and then picks up one release. This is for a test that needs
     * a separate process.
     */
    public static void main(String[] arguments) throws InterruptedException {
      try (var context = new SpringApplicationBuilder(Application.class).run(arguments)) {
        String counter = context.getEnvironment().getRequiredProperty("counter");
        Quorate client = context.getBean(Quorate.class);
        client.counter(counter).add(1);
        long version = client.publish("shop/prod", Map.of("pool.size", 2));
        String applied = "configs/shop/prod/clients?status=applied&version=" + version;
        while (client.request("GET", applied, null).json().get("items").equals(List.of())) {
          Thread.sleep(50);
        }
      }
    }

    /** Stands in for a bean that handlers depend on. Spring destroys it before the client. */
    @Bean(destroyMethod = "countDown")
    CountDownLatch database(Quorate client) {
      return new CountDownLatch(1);
    }
  }

  @Test
  void importedReleaseSurvivesOutage(@TempDir Path cache) throws Exception {
    String imports = "spring.config.import=quorate:shop/prod";
    String folder = "quorate.config.cache-directory=" + cache;
    String endpoints;
    try (var member = TestMember.start();
        var publisher = member.builder().namespace(namespace).build()) {
      publisher.publish("shop/prod", Map.of("pool.size", 40, "db", Map.of("hosts", List.of("a"))));
      endpoints = "quorate.endpoints=" + member.url();
      try (var context = start(imports + ",optional:quorate:shop/none", folder, endpoints)) {
        assertEquals("a", context.getEnvironment().getProperty("db.hosts[0]"));
        eventually(() -> health(context).equals(Status.UP));
      }
    }
    try (var context = start(imports, folder, endpoints)) {
      assertEquals("40", context.getEnvironment().getProperty("pool.size"));
      assertEquals(Status.DOWN, health(context));
    }
  }

  @Test
  void importUsesProfileSpecificProperties(@TempDir Path folder) throws Exception {
    client.publish("shop/prod", Map.of("pool.size", 40));
    Files.writeString(
        folder.resolve("application.properties"),
        """
        spring.config.import=quorate:shop/prod
        quorate.namespace=other
        #---
        spring.config.activate.on-profile=prod
        quorate.namespace=%s
        """
            .formatted(namespace));
    try (var context =
        start("spring.config.location=" + folder + "/", "spring.profiles.active=prod")) {
      assertEquals("40", context.getEnvironment().getProperty("pool.size"));
    }
  }

  @Test
  void importRejectsUnknownOption() {
    var error =
        assertThrows(
            BindException.class,
            () ->
                start("spring.config.import=optional:quorate:shop/prod", "quorate.config.label=a"));
    assertTrue(error.getCause().getMessage().contains("quorate.config.label"));
  }

  @Test
  void disconnectGracePropertyIsRejected() {
    var error = assertThrows(BeansException.class, () -> start("quorate.disconnectGrace=5s"));
    assertTrue(error.getMostSpecificCause().getMessage().contains("quorate.ttl"));
  }

  @Test
  void handlersFinishBeforeBeansAreDestroyed() throws Exception {
    CountDownLatch running = new CountDownLatch(2);
    CountDownLatch draining = new CountDownLatch(1);
    AtomicBoolean hadDatabase = new AtomicBoolean();
    try (var context = start("quorate.ttl=5m")) {
      Quorate bean = context.getBean(Quorate.class);
      CountDownLatch database = context.getBean(CountDownLatch.class);
      bean.election("leader")
          .run(
              "a",
              term -> {
                running.countDown();
                term.awaitEnd(LONG);
                draining.countDown();
              });
      bean.queue("jobs")
          .work(message -> {
            running.countDown();
            draining.await();
            hadDatabase.set(database.getCount() == 1);
          });
      client.queue("jobs").send("a");
      running.await();
    }
    assertTrue(hadDatabase.get());
    assertEquals(0L, read("queues/jobs", "messages"));
  }

  @Test
  void configImportNeedsOnlyEndpointsEnvVarAndNoOptionalDependencies() throws Exception {
    String classPath =
        System.getProperty("java.class.path")
            .replaceAll("[^:]*/spring-(cloud|boot-actuator|boot-health)[^:/]*\\.jar:", "");
    var application =
        new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
            "-XX:TieredStopAtLevel=1",
            "--class-path=" + classPath,
            Application.class.getName(),
            "--spring.config.import=quorate:shop/prod");
    application.environment().keySet().removeIf(name -> name.startsWith("QUORATE"));
    application.environment().put("QUORATE", MEMBER.url());
    try (Quorate plain = MEMBER.builder().namespace("default").build()) {
      plain.publish("shop/prod", Map.of("counter", "starts"));
      Process process = application.inheritIO().start();
      try {
        assertEquals(0, process.waitFor());
      } finally {
        process.destroyForcibly();
      }
      assertEquals(1, plain.counter("starts").get());
    }
  }

  @Test
  void scheduledJobReleasesShedLockDuringShutdown() throws Exception {
    CountDownLatch running = new CountDownLatch(1);
    try (var context =
        start(
            "spring.task.scheduling.shutdown.await-termination=true",
            "spring.task.scheduling.shutdown.await-termination-period=1m")) {
      Quorate bean = context.getBean(Quorate.class);
      var configuration = new LockConfiguration(Instant.now(), "job", LONG, Duration.ZERO);
      Runnable job =
          () -> {
            var lock = new QuorateLockProvider(bean).lock(configuration).orElseThrow();
            var events = bean.events("locks/job/events");
            running.countDown();
            // This blocks until the drain starts.
            assertThrows(ClosedException.class, () -> events.forEach(event -> {}));
            lock.extend(LONG, Duration.ZERO).orElseThrow().unlock();
          };
      context.getBean(ThreadPoolTaskScheduler.class).execute(job);
      running.await();
    }
    assertEquals("free", read("locks/job", "state"));
  }

  private ConfigurableApplicationContext start(String... properties) {
    return new SpringApplicationBuilder(Application.class)
        .properties(
            "spring.main.banner-mode=off",
            "quorate.endpoints=" + MEMBER.url(),
            "quorate.namespace=" + namespace)
        .properties(properties)
        .run();
  }

  private static Status health(ConfigurableApplicationContext context) {
    return context.getBean("quorateHealthIndicator", HealthIndicator.class).health().getStatus();
  }
}
