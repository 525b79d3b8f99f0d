package quorate.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Test;
import quorate.ConfigException;

/** Tests the Java types that the model in {@code sdk/tests/bindings.json} doesn't have. */
class BinderTest {
  private record Types(
      Optional<Byte> small,
      Optional<Long> count,
      Optional<Float> ratio,
      Optional<BigInteger> large,
      Optional<BigDecimal> price,
      Optional<Duration> delay,
      Optional<Map<Integer, String>> codes,
      Optional<Map<Duration, String>> steps) {}

  private static Types bind(String key, String json) {
    String document = "{\"version\": 1, \"revision\": 1, \"values\": {\"%s\": %s}}";
    return Binder.bind(Release.of(Json.parse(document.formatted(key, json)), false), Types.class);
  }

  private static void assertRejected(String key, String json) {
    var error = assertThrows(ConfigException.class, () -> bind(key, json));
    assertTrue(error.getMessage().endsWith("(item " + key + ")"), error.getMessage());
  }

  @Test
  void numbersKeepTheirDigits() {
    String digits = "18446744073709551615";
    assertEquals(new BigInteger(digits), bind("large", digits).large().orElseThrow());
    assertEquals(new BigDecimal(digits), bind("price", digits).price().orElseThrow());
    assertEquals(new BigDecimal("0.0001"), bind("price", "0.0001").price().orElseThrow());
    assertEquals(
        Duration.ofNanos(Long.MAX_VALUE),
        bind("delay", "\"2562047h47m16.854775807s\"").delay().orElseThrow());
  }

  @Test
  void numbersMustFitTheirFields() {
    assertRejected("small", "128");
    assertRejected("count", "9223372036854775808");
    assertRejected("ratio", "16777217");
    assertRejected("ratio", "1e39");
    assertRejected("ratio", "1e-46");
  }

  @Test
  void mapKeysAreConvertedWithoutMergingEntries() {
    assertEquals(Map.of(44, "1"), bind("codes.44", "1").codes().orElseThrow());
    assertRejected("codes.+44", "1");
    assertRejected("steps", "{\"1m\": 1, \"60s\": 2}");
  }
}
