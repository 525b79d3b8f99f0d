package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigDecimal;
import java.net.URI;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import quorate.ConfigException;
import quorate.ConfigOptions;
import quorate.HealthCheck;
import quorate.Rollout;

/** Tests record models and rollouts. */
class ConfigTest extends MemberFixture {
  private record Pool(int poolSize) {}

  private record Shop(
      List<Pool> pools,
      Map<String, Double> rates,
      TimeUnit unit,
      Duration maxAge,
      Optional<String> banner) {}

  @Test
  void publishRejectsValuesThatJsonWouldAlter() {
    record Limit(int max) {}
    client.publish("shop/prod", Map.of("limit", new Limit(1)));
    Object anonymous = new Object() {};
    for (Object value :
        List.of(Double.NaN, List.of(Float.POSITIVE_INFINITY), anonymous, List.of(anonymous))) {
      var error =
          assertThrows(
              IllegalArgumentException.class,
              () -> client.publish("shop/prod", Map.of("limit", value)));
      assertTrue(error.getMessage().startsWith("can't publish limit: "), error.getMessage());
    }
  }

  @Test
  void releaseBindsToNestedRecords() {
    client.publish(
        "shop/prod",
        Map.of(
            "pools",
            List.of(Map.of("pool_size", 40)),
            "rates",
            Map.of("eur", 1),
            "unit",
            "days",
            "max.age",
            "PT5M"));
    assertEquals(
        new Shop(List.of(new Pool(40)), Map.of("eur", 1.0), TimeUnit.DAYS, LONG, Optional.empty()),
        client.config("shop/prod", Shop.class).values());
  }

  @Test
  void bindingSupportsCommonJdkTypes() {
    record Types(float ratio, Set<String> tags, BigDecimal price, URI home) {}
    client.publish(
        "shop/prod",
        Map.of("ratio", 0.5, "tags", List.of("a"), "price", "1.10", "home", "http://a/"));
    assertEquals(
        new Types(0.5f, Set.of("a"), new BigDecimal("1.10"), URI.create("http://a/")),
        client.config("shop/prod", Types.class).values());
  }

  @Test
  void publishedDurationsRoundTrip() {
    record Retry(Duration delay, Optional<Duration> limit) {}
    record Timeouts(Duration read, List<Duration> steps, Map<String, Retry> retries) {}
    var sent =
        new Timeouts(
            Duration.ofSeconds(45),
            List.of(Duration.ZERO, Duration.ofMillis(1500), Duration.ofNanos(1)),
            Map.of("db", new Retry(Duration.ofDays(7), Optional.of(Duration.ofMillis(250)))));
    client.publish(
        "shop/prod", Map.of("read", sent.read(), "steps", sent.steps(), "retries", sent.retries()));
    assertEquals(sent, client.config("shop/prod", Timeouts.class).values());
    // The Java SDK would accept ISO 8601 too, but most of the others wouldn't.
    assertEquals(
        Map.of(
            "read", "45s",
            "steps", List.of("0s", "1500ms", "0.000001ms"),
            "retries", Map.of("db", Map.of("delay", "604800s", "limit", "250ms"))),
        client.config("shop/prod", values -> {}, ConfigOptions.DEFAULT).values());
  }

  @Test
  void publishRejectsNegativeDuration() {
    var changes = Map.of("read", Duration.ofSeconds(-1));
    assertThrows(IllegalArgumentException.class, () -> client.publish("shop/prod", changes));
  }

  @Test
  void stringFieldPreservesNumberAsWritten() {
    record Texts(List<String> texts) {}
    client.publish("shop/prod", Map.of("texts", List.of(123456, true, 0.0001, 2.0)));
    assertEquals(
        List.of("123456", "true", "0.0001", "2.0"),
        client.config("shop/prod", Texts.class).values().texts());
  }

  @Test
  void bindingRejectsMissingInvalidOrAmbiguousValues() {
    List<Map<String, ?>> pools =
        List.of(
            Map.of(),
            Map.of("pool.size", 1.5),
            Map.of("pool.size", 1L << 32),
            Map.of("pool.size", "forty"),
            Map.of("pool.size", 1, "pool-size", 2));
    for (Map<String, ?> pool : pools) {
      client.publish("shop/prod", Map.of("pools", List.of(pool)));
      var error = assertThrows(ConfigException.class, () -> client.config("shop/prod", Shop.class));
      assertTrue(error.getMessage().startsWith("Shop.pools[].poolSize"), error.getMessage());
    }
  }

  @Test
  void releaseIsReportedAsAppliedEvenIfSettingsCloseRightAfterTurningHealthy() throws Exception {
    client.publish("shop/prod", Map.of("pool.size", 40));
    var isReady = new AtomicBoolean();
    HealthCheck health = () -> assertTrue(isReady.get());
    var settings =
        client.config("shop/prod", values -> {}, ConfigOptions.DEFAULT.withHealth(health));
    eventually(() -> !read("configs/shop/prod/clients?status=applying", "items").equals(List.of()));
    isReady.set(true);
    settings.close();
    eventually(() -> !read("configs/shop/prod/clients?status=applied", "items").equals(List.of()));
  }

  @Test
  void healthCheckFailsByReturningFalse() throws Exception {
    client.publish("shop/prod", Map.of("pool.size", 40));
    var isReady = new AtomicBoolean();
    var options =
        ConfigOptions.DEFAULT
            .withHealth(() -> isReady.get())
            .withApplyTimeout(Duration.ofMillis(500));
    client.config("shop/prod", values -> {}, options);
    eventually(() -> !read("configs/shop/prod/clients?status=failed", "items").equals(List.of()));
    isReady.set(true);
    eventually(() -> !read("configs/shop/prod/clients?status=applied", "items").equals(List.of()));
  }

  @Test
  void healthCheckMayBeAnyKindOfLambda() throws Exception {
    var defaults = ConfigOptions.DEFAULT;
    var isReady = new AtomicBoolean();
    for (ConfigOptions failing :
        List.of(
            defaults.withHealth(isReady::get),
            defaults.withHealth(() -> Boolean.FALSE),
            new ConfigOptions(false, null, () -> isReady.get(), LONG),
            defaults.withHealth(() -> {
              throw new ConfigException("sick", null);
            }))) {
      assertThrows(ConfigException.class, failing.health()::check);
    }
    defaults.withHealth(() -> {}).health().check();
    defaults.withHealth(Thread::yield).health().check();
    defaults.withHealth(() -> isReady.toString()).health().check();
    assertEquals(defaults, defaults.withHealth(null));
  }

  @Test
  void canaryRollsBackBadRelease() throws Exception {
    client.publish("shop/prod", Map.of("pool.size", 40));
    String path = "configs/shop/prod/rollout";
    var rollout =
        Rollout.DEFAULT
            .withCanaries("web-*")
            .withBake(Duration.ofHours(1))
            .withTimeout(LONG)
            .withMaxFailurePercent(5)
            .withAllowRestarts(true);
    try (var canary = newClient("web-1")) {
      var settings = canary.config("shop/prod", Pool.class);
      eventually(() -> read("configs/shop/prod/clients", "counts").toString().contains("applied"));
      client.publish("shop/prod", Collections.singletonMap("pool.size", null), "no pool", rollout);
      eventually(() -> read(path, "state").equals("rolled-back"));
      assertEquals(new Pool(40), settings.values());
    }
    assertEquals(List.of("web-*"), read(path, "canaries"));
    assertEquals("3600s", read(path, "bake"));
    assertEquals("300s", read(path, "timeout"));
    assertEquals("5%", read(path, "max_failures"));
    assertEquals(true, read(path, "allow_restarts"));
  }
}
