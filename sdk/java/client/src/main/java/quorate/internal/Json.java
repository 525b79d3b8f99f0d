package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSerializer;
import com.google.gson.TypeAdapter;
import com.google.gson.TypeAdapterFactory;
import com.google.gson.reflect.TypeToken;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Duration;
import java.util.Base64;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import quorate.QuorateException;

/** A JSON object for the REST API. This is the only class that touches the JSON library. */
final class Json {
  private static final JsonSerializer<Duration> DURATION =
      (duration, type, json) -> new JsonPrimitive(toText(duration));
  private static final JsonSerializer<Optional<?>> OPTIONAL =
      (optional, type, json) -> json.serialize(optional.orElse(null));
  private static final Gson GSON =
      new GsonBuilder()
          .serializeNulls()
          .disableHtmlEscaping()
          .setObjectToNumberStrategy(reader -> toNumber(reader.nextString()))
          .registerTypeAdapter(Duration.class, DURATION)
          .registerTypeAdapter(Optional.class, OPTIONAL)
          .create();
  private static final Gson CHANGES =
      GSON.newBuilder().registerTypeAdapterFactory(new RejectLocalClasses()).create();

  /** Rejects the objects that Gson would write as null, since that deletes an item. */
  private static final class RejectLocalClasses implements TypeAdapterFactory {
    @Override
    public <T> TypeAdapter<T> create(Gson gson, TypeToken<T> token) {
      Class<?> type = token.getRawType();
      boolean isLocal = type.isAnonymousClass() || type.isLocalClass();
      Arguments.require(
          !isLocal
              || Modifier.isStatic(type.getModifiers())
              || Stream.of(Map.class, Collection.class, Enum.class)
                  .anyMatch(supported -> supported.isAssignableFrom(type)),
          type.getName() + " is an anonymous or local class; use a record or a Map instead");
      return null;
    }
  }

  private final JsonObject object;

  Json() {
    this(new JsonObject());
  }

  private Json(JsonObject object) {
    this.object = object;
  }

  static Json parse(String text) {
    try {
      return text.isBlank() ? new Json() : new Json(JsonParser.parseString(text).getAsJsonObject());
    } catch (JsonParseException | IllegalStateException e) {
      throw new QuorateException("expected a JSON object", e);
    }
  }

  /** Parses text that may not have come from a member. Anything but an object counts as empty. */
  static Json parseOrEmpty(String text) {
    try {
      return parse(text);
    } catch (QuorateException e) {
      return new Json();
    }
  }

  static byte[] encode(Object value) {
    return tree(value).toString().getBytes(UTF_8);
  }

  /** Converts the changes to publish. An error names the item that caused it. */
  static Json ofChanges(Map<String, ?> changes) {
    Json json = new Json();
    changes.forEach((key, value) -> {
      try {
        json.object.add(key, CHANGES.toJsonTree(value));
      } catch (JsonParseException | IllegalArgumentException e) {
        throw new IllegalArgumentException("can't publish " + key + ": " + e.getMessage(), e);
      }
    });
    return json;
  }

  /** Sets a field, unless the value is null. */
  Json put(String field, Object value) {
    if (value != null) {
      object.add(field, tree(value));
    }
    return this;
  }

  boolean has(String field) {
    return find(field).isPresent();
  }

  /** Returns whether a field is a string that isn't empty. */
  boolean hasText(String field) {
    return object.get(field) instanceof JsonPrimitive value
        && value.isString()
        && !value.getAsString().isEmpty();
  }

  /** Returns a string field, or an empty string if it's absent. */
  String text(String field) {
    return find(field).map(JsonElement::getAsString).orElse("");
  }

  boolean isTrue(String field) {
    return find(field).map(JsonElement::getAsBoolean).orElse(false);
  }

  /** Returns a numeric field, or throws if it's absent. */
  long number(String field) {
    return find(field)
        .orElseThrow(() -> new QuorateException("missing JSON field: " + field, null))
        .getAsLong();
  }

  /** Returns a duration such as {@code 6.666s} in milliseconds, or 0 if it's absent. */
  long millis(String field) {
    return has(field) ? Duration.parse("PT" + text(field)).toMillis() : 0;
  }

  /** Decodes a field using the encoding named in {@code encodingField}. */
  byte[] bytes(String field, String encodingField) {
    boolean isBase64 = text(encodingField).equals("base64");
    return isBase64 ? Base64.getDecoder().decode(text(field)) : text(field).getBytes(UTF_8);
  }

  /** Returns the value of a key, message, leader, or group member. */
  byte[] value() {
    return bytes("value", "encoding");
  }

  /** Returns a nested object, or an empty one if it's absent. */
  Json object(String field) {
    return has(field) ? new Json(object.getAsJsonObject(field)) : new Json();
  }

  List<Json> objects(String field) {
    return elements(field).map(element -> new Json(element.getAsJsonObject())).toList();
  }

  List<String> texts(String field) {
    return elements(field).map(JsonElement::getAsString).toList();
  }

  /** Converts this object to read-only JDK types. */
  Map<String, Object> toMap() {
    Map<String, Object> map = new LinkedHashMap<>();
    object.asMap().forEach((field, value) -> map.put(field, plain(value)));
    return Collections.unmodifiableMap(map);
  }

  private Optional<JsonElement> find(String field) {
    return Optional.ofNullable(object.get(field)).filter(value -> !value.isJsonNull());
  }

  private Stream<JsonElement> elements(String field) {
    return has(field) ? object.getAsJsonArray(field).asList().stream() : Stream.empty();
  }

  private static JsonElement tree(Object value) {
    try {
      return value instanceof Json json ? json.object : GSON.toJsonTree(value);
    } catch (JsonParseException e) {
      throw new IllegalArgumentException("failed to serialize the value as JSON", e);
    }
  }

  /** Formats a duration in a way that every SDK's typed settings can parse. */
  private static String toText(Duration duration) {
    Arguments.require(!duration.isNegative(), "duration must not be negative: " + duration);
    if (duration.getNano() == 0) {
      return duration.getSeconds() + "s";
    }
    BigDecimal seconds =
        BigDecimal.valueOf(duration.getSeconds()).add(BigDecimal.valueOf(duration.getNano(), 9));
    return seconds.movePointRight(3).stripTrailingZeros().toPlainString() + "ms";
  }

  /** Parses a number, keeping all the digits of an integer that's too large for a long. */
  private static Number toNumber(String text) {
    if (text.chars().anyMatch(letter -> ".eE".indexOf(letter) >= 0)) {
      return Double.valueOf(text);
    }
    BigInteger integer = new BigInteger(text);
    return integer.bitLength() < Long.SIZE ? Long.valueOf(integer.longValue()) : integer;
  }

  private static Object plain(JsonElement element) {
    if (element.isJsonObject()) {
      return new Json(element.getAsJsonObject()).toMap();
    }
    if (element.isJsonArray()) {
      return element.getAsJsonArray().asList().stream().map(Json::plain).toList();
    }
    return GSON.fromJson(element, Object.class);
  }
}
