package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.context.properties.bind.BindException;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import quorate.Quorate;

/** The starter, in a real application context. */
class SpringBootTest extends MemberFixture {
  @EnableAutoConfiguration
  static class Application {
    /** Stands for a bean that handlers need, and that Spring destroys before the client. */
    @Bean(destroyMethod = "countDown")
    CountDownLatch database(Quorate client) {
      return new CountDownLatch(1);
    }
  }

  @Test
  void anImportedReleaseOutlastsAnOutage(@TempDir Path cache) throws Exception {
    client.publish("shop/prod", Map.of("pool.size", 40, "db", Map.of("hosts", List.of("a"))));
    String imports = "spring.config.import=quorate:shop/prod";
    String folder = "quorate.config.cache-directory=" + cache;
    try (var context = start(imports + ",optional:quorate:shop/none", folder)) {
      assertEquals("a", context.getEnvironment().getProperty("db.hosts[0]"));
      eventually(() -> health(context).equals(Status.UP));
    }
    try (var context = start(imports, folder, "quorate.endpoints=127.0.0.1:9")) {
      assertEquals("40", context.getEnvironment().getProperty("pool.size"));
      assertEquals(Status.DOWN, health(context));
    }
  }

  @Test
  void theImportUsesThePropertiesOfTheProfile(@TempDir Path folder) throws Exception {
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
  void theImportRefusesAnUnknownOption() {
    var error =
        assertThrows(
            BindException.class,
            () ->
                start("spring.config.import=optional:quorate:shop/prod", "quorate.config.label=a"));
    assertTrue(error.getCause().getMessage().contains("quorate.config.label"));
  }

  @Test
  void handlersFinishBeforeBeansAreDestroyed() throws Exception {
    CountDownLatch running = new CountDownLatch(2);
    CountDownLatch draining = new CountDownLatch(1);
    AtomicBoolean hadDatabase = new AtomicBoolean();
    try (var context = start("quorate.ttl=5m", "quorate.disconnect-grace=5m")) {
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
          .work(
              message -> {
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
