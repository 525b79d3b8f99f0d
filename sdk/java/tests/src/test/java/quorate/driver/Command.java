package quorate.driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonSerializer;
import com.google.gson.ToNumberPolicy;
import java.time.Duration;
import java.util.Base64;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import quorate.LockHeldException;
import quorate.ProblemException;
import quorate.Quorate;
import quorate.UnavailableException;

/** Holds one line of driver input, and emits the events that reply to it. */
record Command(Map<String, Object> fields) {
  private static final JsonSerializer<Optional<?>> CONTENT =
      (optional, type, json) -> json.serialize(optional.orElse(null));
  private static final JsonSerializer<Duration> MILLIS =
      (duration, type, json) -> json.serialize(duration.toNanos() / 1e6);
  private static final Gson GSON =
      new GsonBuilder()
          .serializeNulls()
          .registerTypeAdapter(Optional.class, CONTENT)
          .registerTypeAdapter(Duration.class, MILLIS)
          .setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE)
          .create();

  @SuppressWarnings("unchecked")
  static Command parse(String line) {
    return new Command(GSON.fromJson(line, Map.class));
  }

  /** Returns a field, or null if it's absent. */
  @SuppressWarnings("unchecked")
  <T> T get(String field) {
    return (T) fields.get(field);
  }

  String id() {
    return get("id");
  }

  String name() {
    return get("name");
  }

  boolean isTrue(String field) {
    return Boolean.TRUE.equals(get(field));
  }

  Optional<String> text(String field) {
    return Optional.ofNullable(get(field));
  }

  Optional<Integer> integer(String field) {
    return Optional.<Number>ofNullable(get(field)).map(Number::intValue);
  }

  Optional<Duration> duration(String field) {
    return Optional.<Number>ofNullable(get(field))
        .map(seconds -> Duration.ofMillis(Math.round(seconds.doubleValue() * 1000)));
  }

  Duration maxWait() {
    return duration("wait").orElse(null);
  }

  Duration drain() {
    return duration("drain").orElse(Quorate.DEFAULT_DRAIN);
  }

  byte[] data() {
    return Base64.getDecoder().decode(text("data").orElseThrow());
  }

  /** Writes an event. {@code pairs} alternates between field names and values. */
  void emit(String event, Object... pairs) {
    Map<Object, Object> line =
        new HashMap<>(Map.of("id", id(), "is", event, "at", System.currentTimeMillis()));
    for (int i = 0; i < pairs.length; i += 2) {
      line.put(
          pairs[i],
          pairs[i + 1] instanceof byte[] bytes
              ? Base64.getEncoder().encodeToString(bytes)
              : pairs[i + 1]);
    }
    System.out.writeBytes((GSON.toJson(line) + "\n").getBytes(UTF_8));
  }

  void fail(RuntimeException error) {
    String kind =
        switch (error.getClass().getSimpleName()) {
          case "LockHeldException" -> "LockHeld";
          case "LockLostException" -> "LockLost";
          case "WaitTimeoutException" -> "Timeout";
          case "UnavailableException" -> "Unavailable";
          case "ProblemException" -> "Problem";
          case "ClosedException" -> "Closed";
          default -> "Invalid";
        };
    String code = error instanceof ProblemException problem ? problem.code() : null;
    String holder = error instanceof LockHeldException held ? held.holder() : null;
    Boolean isUnknown = error instanceof UnavailableException e ? e.isOutcomeUnknown() : null;
    emit(
        "error",
        "error",
        kind,
        "message",
        error.toString(),
        "code",
        code,
        "holder",
        holder,
        "outcome_unknown",
        isUnknown);
  }
}
