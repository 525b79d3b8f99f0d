package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.fail;

import java.io.IOException;
import java.io.InputStream;
import java.util.HashMap;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** The cases of the deadline that all SDKs share. */
class LifetimeTest {
  private final Map<Long, Moment> sent = new HashMap<>();
  private Moment now = Moment.now();

  static Stream<Named<Json>> cases() throws IOException {
    try (InputStream file = LifetimeTest.class.getResourceAsStream("/deadlines.json")) {
      Json table = Json.parse("{\"cases\": " + new String(file.readAllBytes(), UTF_8) + "}");
      return table.objects("cases").stream().map(row -> Named.of(row.text("name"), row));
    }
  }

  @ParameterizedTest
  @MethodSource("cases")
  void followsTheSharedTable(Json row) {
    Long graceMs = row.has("disconnect_grace_ms") ? row.number("disconnect_grace_ms") : null;
    Lifetime lifetime = new Lifetime(row.number("ttl_ms"), graceMs, now, () -> now);
    for (Json step : row.objects("steps")) {
      step.toMap().forEach((verb, value) -> execute(lifetime, verb, value));
    }
  }

  private void execute(Lifetime lifetime, String verb, Object value) {
    switch (verb) {
      case "run" -> advance((Long) value, (Long) value);
      case "suspend" -> advance(0, (Long) value);
      case "set_back" -> advance(0, -(Long) value);
      case "send" -> sent.put((Long) value, now);
      case "confirm" -> lifetime.confirm(sent.get(value));
      case "holds" -> assertEquals(value, lifetime.holds(), verb);
      case "due" -> assertEquals(value, lifetime.isKeepaliveDue(), verb);
      default -> fail("no such step: " + verb);
    }
  }

  private void advance(long monotonicMs, long wallMs) {
    now = new Moment(now.monotonicMs() + monotonicMs, now.wallMs() + wallMs);
  }
}
