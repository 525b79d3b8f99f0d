package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.math.BigInteger;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.IntSupplier;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.BeansException;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.actuate.env.EnvironmentEndpoint;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.context.config.ConfigDataEnvironmentPostProcessor;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.cloud.context.refresh.ContextRefresher;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.EventListener;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.Environment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import quorate.PublishOptions;
import quorate.Rollout;
import quorate.spring.ConfigChangeEvent;

/**
 * Tests that an application picks up changes to its imported configuration and takes part in
 * rollouts.
 */
class SpringConfigTest extends MemberFixture {
  private static final String SHOP = "shop/prod";
  private static final String NO_NUMBER = "java.lang.NumberFormatException for ";
  private static final String ADVICE = " (to exempt a key, list it in quorate.config.live)";

  @ConfigurationProperties("shop")
  static class Shop {
    private volatile String greeting;

    public String getGreeting() {
      return greeting;
    }

    public void setGreeting(String greeting) {
      this.greeting = greeting;
    }
  }

  @ConfigurationProperties("rate-limit")
  record RateLimit(int burst) {}

  @RefreshScope
  @ConfigurationProperties("cart")
  static class Cart {
    private int size;

    public int getSize() {
      return size;
    }

    public void setSize(int size) {
      this.size = size;
    }
  }

  @EnableAutoConfiguration
  @EnableConfigurationProperties({Shop.class, RateLimit.class, Cart.class})
  static class Application {
    final BlockingQueue<ConfigChangeEvent> changes = new LinkedBlockingQueue<>();

    @Bean
    @RefreshScope
    IntSupplier poolSize(@Value("${pool.size}") int size) {
      return () -> size;
    }

    @Bean
    HealthIndicator pool(IntSupplier poolSize) {
      return () -> (poolSize.getAsInt() > 0 ? Health.up() : Health.down()).build();
    }

    @EventListener
    void onChange(ConfigChangeEvent change) {
      changes.add(change);
    }
  }

  /** Captures values in each of the ways that {@code @Value} allows. */
  static class Singleton {
    @Value("${in.field:}")
    String field;

    Singleton(@Value("${in.constructor:}") String value) {}

    @Value("${in.setter:}")
    void setValue(String value) {}

    @Bean
    StringBuilder text(@Value("${in.factory-method:}") String value) {
      return new StringBuilder(value);
    }
  }

  @Test
  void acceptedReleaseUpdatesBeansAndLogLevels() throws Exception {
    Logger logger = Logger.getLogger("shop");
    String level = "logging.level.shop";
    client.publish(SHOP, Map.of("pool.size", 1, "shop.greeting", "a"));
    try (var context = application().run()) {
      awaitReport(1, "applied");
      // This is what POST /actuator/refresh does.
      context.getBean(ContextRefresher.class).refresh();
      client.publish(SHOP, Map.of("pool.size", 2, "shop.greeting", "b", level, "debug"));
      awaitReport(2, "applied");
      assertEquals(
          List.of(new ConfigChangeEvent(SHOP, Set.of("pool.size", "shop.greeting", level))),
          List.copyOf(context.getBean(Application.class).changes));
      assertValues(context, 2, "b");
      assertEquals(Level.FINE, logger.getLevel());

      client.publish(SHOP, Collections.singletonMap(level, null));
      awaitReport(3, "applied");
      assertNull(logger.getLevel());

      client.publish(SHOP, Map.of("pool.size", "ten", "shop.greeting", "c"));
      // When Spring fails to recreate a bean, its error doesn't name the parameter.
      assertEquals(NO_NUMBER + "pool.size, shop.greeting", awaitReport(4, "failed"));
      assertValues(context, 2, "b");

      client.publish(SHOP, Map.of("pool.size", 0));
      awaitReport(5, "applying");
    }
    assertEquals(List.of(), read("configs/shop/prod/clients", "items"));
  }

  @Test
  void releaseIsRolledBackWhenItsValueBreaksStartup() throws Exception {
    client.publish(SHOP, Map.of("pool.size", 1));
    startRollout(Map.of("pool.size", "ten"), Rollout.DEFAULT.withCanaries("web-*"));
    var application = application().properties("quorate.name=web-1");
    assertThrows(BeansException.class, application::run);
    assertEquals(NO_NUMBER + "pool.size", awaitRollback());
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void oneShotImportReadsLiveReleaseDuringRollout(boolean hasCanaries) {
    client.publish(SHOP, Map.of("pool.size", 1));
    startRollout(
        Map.of("pool.size", 2),
        hasCanaries ? Rollout.DEFAULT.withCanaries("web-*") : Rollout.DEFAULT);
    Map<String, Object> properties =
        Map.of(
            "spring.config.import",
            "quorate:" + SHOP,
            "quorate.endpoints",
            MEMBER.url(),
            "quorate.namespace",
            namespace,
            "quorate.name",
            "web-1");
    var environment = new StandardEnvironment();
    environment.getPropertySources().addFirst(new MapPropertySource("test", properties));
    ConfigDataEnvironmentPostProcessor.applyTo(environment);
    assertEquals("1", environment.getProperty("pool.size"));
    assertEquals("running", read("configs/shop/prod/rollout", "state"));
  }

  @Test
  void failureReportDoesNotLeakEnvironmentValues() {
    client.publish(SHOP, Map.of("pool.size", 1));
    try (var context = application().properties("DB_PASSWORD=hunter2").run()) {
      client.publish(SHOP, Map.of("cart.size", 2));
      awaitReport(2, "applied");
      client.publish(SHOP, Map.of("cart.size", "${DB_PASSWORD}", "shop.greeting", "b"));
      assertEquals(NO_NUMBER + "cart.size", awaitReport(3, "failed"));
      assertEquals(2, context.getBean(Cart.class).getSize());
    }
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "spring.datasource.password",
        "rateLimit.burst",
        "management.server.port",
        "logging.file.name"
      })
  void valueRequiringRestartRollsBackRelease(String key) throws Exception {
    client.publish(SHOP, Map.of("pool.size", 1));
    try (var context = application().properties("quorate.config.secrets=true").run()) {
      awaitReport(1, "applied");
      client.publish(SHOP, Map.of(key, "ten"), "", Rollout.DEFAULT);
      assertEquals(needsRestart(key), awaitRollback());
      awaitReport(1, "applied");
      assertEquals(List.of(), List.copyOf(context.getBean(Application.class).changes));
    }
  }

  @Test
  void liveKeysAreUpdatedWhileOtherKeysAwaitRestart() {
    client.publish(SHOP, Map.of("pool.size", 1, "server.port", 1));
    var application =
        application()
            .properties(
                "quorate.config.live=spring.mail",
                "spring.datasource.url=${db:none}",
                "server.server-header=${random.uuid}");
    try (var context = application.run()) {
      Environment environment = context.getEnvironment();
      client.publish(SHOP, Collections.singletonMap("server.port", null));
      awaitReport(2, "failed");
      client.publish(SHOP, Map.of("pool.size", 2, "shop.greeting", "b", "spring.mail.host", "m"));
      assertEquals(needsRestart("server.port"), awaitReport(3, "failed"));
      assertValues(context, 2, "b");
      assertEquals("m", environment.getProperty("spring.mail.host"));
      assertEquals("1", environment.getProperty("server.port"));

      client.publish(SHOP, Map.of("server.port", "1"));
      awaitReport(4, "applied");

      client.publish(SHOP, Map.of("db", "other"));
      assertEquals(needsRestart("spring.datasource.url"), awaitReport(5, "failed"));
    }
  }

  @Test
  void releaseArrivingDuringStartupRequiresRestartIfBeanIsNotRefreshable() {
    client.publish(SHOP, Map.of("pool.size", 1, "shop.greeting", "a"));
    var application =
        application()
            .properties("spring.cloud.refresh.never-refreshable=" + Shop.class.getName())
            .initializers(context -> {
              client.publish(SHOP, Map.of("pool.size", 2, "shop.greeting", "b"));
              awaitReport(2, "applying");
            });
    try (var context = application.run()) {
      assertEquals(needsRestart("shop.greeting"), awaitReport(2, "failed"));
      assertValues(context, 2, "a");
    }
  }

  @Test
  void releaseDuringStartupIsDeferredUntilStartupCompletes() throws Exception {
    var items = Map.of("map", Map.of(), "list", Arrays.asList(null, Map.of("[a.b]", 1)));
    client.publish(SHOP, items);
    client.publish(SHOP, Map.of("pool.size", 1, "spring.profiles.active", "prod"));
    var duringStart = new AtomicReference<String>();
    var application =
        application()
            .initializers(context -> {
              client.publish(SHOP, Map.of("pool.size", 2, "shop.greeting", "b"));
              awaitReport(3, "applying");
              duringStart.set(context.getEnvironment().getProperty("pool.size"));
            });
    try (var context = application.run()) {
      assertEquals("1", duringStart.get());
      assertValues(context, 2, "b");
      Environment environment = context.getEnvironment();
      assertEquals("", environment.getProperty("map"));
      assertEquals("", environment.getProperty("list[0]"));
      assertEquals("1", environment.getProperty("list[1][a.b]"));
      awaitReport(3, "applied");
    }
  }

  @Test
  void changedKeyFailsWhileSomethingOverridesIt() {
    client.publish(SHOP, Map.of("pool.size", 1, "hosts", List.of("a"), "shop.greeting", "a"));
    var variables = Map.of("POOL_SIZE", "7", "HOSTS_0", "x", "SHOP_GREETING", "x");
    try (var context = application(variables).properties("quorate.config.live=shop").run()) {
      awaitReport(1, "applied");
      client.publish(SHOP, Map.of("cart.size", 2, "shop.greeting", "b"));
      awaitReport(2, "applied");
      client.publish(SHOP, Map.of("pool.size", 0));
      assertEquals(overridden("pool.size"), awaitReport(3, "failed"));
      client.publish(SHOP, Map.of("cart.size", 3));
      assertEquals(overridden("pool.size"), awaitReport(4, "failed"));
      assertEquals(3, context.getBean(Cart.class).getSize());
      client.publish(SHOP, Map.of("pool.size", 7));
      awaitReport(5, "applied");
      client.publish(SHOP, Map.of("hosts", List.of("a", "b")));
      assertEquals(overridden("hosts[1]"), awaitReport(6, "failed"));
    }
  }

  @Test
  void serviceStartingDuringRolloutFailsItsOverriddenChange() throws Exception {
    client.publish(SHOP, Map.of("pool.size", 1));
    startRollout(Map.of("pool.size", 0), Rollout.DEFAULT.withCanaries("web-*"));
    try (var context = application().run("--quorate.name=web-1", "--pool.size=7")) {
      assertEquals(overridden("pool.size"), awaitRollback());
      awaitReport(1, "applied");
      assertValues(context, 7, null);
    }
  }

  @Test
  void capturedValueRequiresRestartButReachesEnvironment() {
    client.publish(SHOP, Map.of("pool.size", 1));
    try (var context = application().sources(Singleton.class).run()) {
      int version = 1;
      for (String key :
          List.of(
              "in.field",
              "in.constructor",
              "in.setter",
              "in.factoryMethod",
              "logging.group.shop",
              "logging.level.sql")) {
        client.publish(SHOP, Map.of(key, "warn"));
        assertEquals(needsRestart(key), awaitReport(++version, "failed"));
        assertEquals("warn", context.getEnvironment().getProperty(key));
        client.publish(SHOP, Collections.singletonMap(key, null));
        awaitReport(++version, "applied");
      }
    }
  }

  @Test
  void localValueNeverReplacesHiddenSecret() {
    client.publish(SHOP, Map.of("pool.size", 1));
    publishSecret("unused");
    var application = application().properties("shop.greeting=local");
    try (var context = application.run()) {
      awaitReport(2, "applied");
      assertThrows(RuntimeException.class, () -> context.getEnvironment().getProperty("unused"));
      context.getBean(ContextRefresher.class).refresh();
      publishSecret("also.unused");
      awaitReport(3, "applied");
      publishSecret("shop.greeting");
      assertEquals("quorate.ConfigException for shop.greeting", awaitReport(4, "failed"));
    }
    var restarted = application().properties("shop.greeting=local");
    var error = assertThrows(RuntimeException.class, restarted::run);
    assertEquals(
        "shop.greeting is a secret; set quorate.config.secrets=true to read it",
        NestedExceptionUtils.getMostSpecificCause(error).getMessage());
    try (var context = application().properties("quorate.config.secrets=true").run()) {
      assertValues(context, 1, "hunter2");
    }
  }

  @Test
  void envEndpointMasksHiddenSecret() {
    client.publish(SHOP, Map.of("pool.size", 1));
    publishSecret("unused");
    var application =
        application()
            .properties(
                "management.endpoints.web.exposure.include=env",
                "management.endpoint.env.show-values=always");
    try (var context = application.run()) {
      var endpoint = context.getBean(EnvironmentEndpoint.class);
      assertEquals("******", endpoint.environmentEntry("unused").getProperty().getValue());
      var sources = endpoint.environment(null).getPropertySources();
      assertEquals(
          1, sources.stream().filter(it -> it.getProperties().containsKey("unused")).count());
    }
  }

  @Test
  void hiddenSecretMatchesRelaxedName() {
    client.publish(SHOP, Map.of("pool.size", 1));
    publishSecret("rate_limit.Burst");
    var error = assertThrows(RuntimeException.class, application()::run);
    assertEquals(
        "rate_limit.Burst is a secret; set quorate.config.secrets=true to read it",
        NestedExceptionUtils.getMostSpecificCause(error).getMessage());
  }

  @Test
  void numbersKeepTheirDigits() {
    var large = new BigInteger("12345678901234567890");
    client.publish(SHOP, Map.of("pool.size", 1, "shop.greeting", large));
    try (var context = application().run()) {
      assertValues(context, 1, large.toString());
      client.publish(SHOP, Map.of("shop.greeting", 0.0001));
      awaitReport(2, "applied");
      assertValues(context, 1, "0.0001");
      client.publish(SHOP, Map.of("cart.size", 1.5));
      assertEquals(NO_NUMBER + "cart.size", awaitReport(3, "failed"));
    }
  }

  private void publishSecret(String key) {
    client.publish(SHOP, Map.of(key, "hunter2"), PublishOptions.DEFAULT.withSecret(key));
  }

  private static String needsRestart(String key) {
    return "restart required to apply: " + key + ADVICE;
  }

  private static String overridden(String key) {
    return "overridden by another property source: " + key + ADVICE;
  }

  private SpringApplicationBuilder application(Map<String, String> variables) {
    var environment = new StandardEnvironment();
    String name = StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;
    var source = new SystemEnvironmentPropertySource(name, Map.copyOf(variables));
    environment.getPropertySources().replace(name, source);
    return application().environment(environment);
  }

  private SpringApplicationBuilder application() {
    return new SpringApplicationBuilder(Application.class)
        .properties(
            "spring.main.banner-mode=off",
            "spring.config.import=quorate:" + SHOP,
            "management.endpoint.health.group.readiness.include=readinessState,pool",
            "quorate.endpoints=" + MEMBER.url(),
            "quorate.namespace=" + namespace,
            "quorate.ttl=5m",
            "quorate.config.apply-timeout=5m");
  }

  /**
   * Starts a rollout. That requires a client, so we register {@code web-0} just long enough to
   * publish.
   */
  private void startRollout(Map<String, ?> changes, Rollout rollout) {
    Object session = client.request("POST", "sessions", Map.of("ttl", "5m")).json().get("id");
    var report = Map.of("session", session, "version", 1, "status", "applied");
    client.request("PUT", "configs/shop/prod/clients/web-0", report);
    client.publish(SHOP, changes, "", rollout);
    client.request("DELETE", "sessions/" + session, null);
  }

  private static void assertValues(ConfigurableApplicationContext context, int size, String text) {
    assertEquals(size, context.getEnvironment().getProperty("pool.size", Integer.class));
    assertEquals(size, context.getBean("poolSize", IntSupplier.class).getAsInt());
    assertEquals(text, context.getBean(Shop.class).getGreeting());
  }

  /** Waits for the rollback and returns the error from the first failure. */
  private Object awaitRollback() throws InterruptedException {
    String path = "configs/shop/prod/rollout";
    eventually(() -> read(path, "state").equals("rolled-back"));
    return ((Map<?, ?>) ((List<?>) read(path, "failures")).get(0)).get("error");
  }

  /** Waits for a matching report and returns its error. */
  private String awaitReport(long version, String status) {
    String path = "configs/shop/prod/clients?version=" + version + "&status=" + status;
    try {
      eventually(() -> !read(path, "items").equals(List.of()));
    } catch (InterruptedException e) {
      throw new IllegalStateException(e);
    }
    return String.valueOf(((Map<?, ?>) ((List<?>) read(path, "items")).get(0)).get("error"));
  }
}
