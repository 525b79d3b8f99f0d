package quorate.internal;

import java.lang.invoke.MethodType;
import java.lang.reflect.Constructor;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.time.Duration;
import java.time.format.DateTimeParseException;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;
import quorate.ConfigException;

/**
 * Reads a release into a record. Unlike a JSON library, it never makes up a zero or a null. Its
 * errors show no values, which may be secret.
 */
final class Binder {
  private static final Pattern PUNCTUATION = Pattern.compile("[^\\p{L}\\p{N}]");

  private Binder() {}

  static <T> T bind(Release release, Class<T> model) {
    return toRecord(release.values(), release.hiddenSecrets(), model, model.getSimpleName());
  }

  private static <T> T toRecord(Map<?, ?> items, Set<String> hidden, Class<T> model, String path) {
    RecordComponent[] components = model.getRecordComponents();
    Class<?>[] types = new Class<?>[components.length];
    Object[] arguments = new Object[components.length];
    for (int i = 0; i < components.length; i++) {
      String name = components[i].getName();
      String field = path + "." + name;
      List<?> secrets = matches(hidden, name);
      if (!secrets.isEmpty()) {
        throw invalid(
            field,
            "needs the secret "
                + secrets.get(0)
                + ", which only a member gives, with the option secrets");
      }
      List<?> keys = matches(items.keySet(), name);
      if (keys.size() > 1) {
        throw invalid(field, "matches several items: " + keys);
      }
      types[i] = components[i].getType();
      arguments[i] =
          convert(
              keys.isEmpty() ? null : items.get(keys.get(0)),
              components[i].getGenericType(),
              field);
    }
    try {
      Constructor<T> constructor = model.getDeclaredConstructor(types);
      constructor.setAccessible(true);
      return constructor.newInstance(arguments);
    } catch (ReflectiveOperationException e) {
      Throwable cause = Objects.requireNonNullElse(e.getCause(), e);
      throw new ConfigException(path + " refuses the values: " + cause, cause);
    }
  }

  private static Object convert(Object value, Type type, String field) {
    if (type instanceof ParameterizedType generic && generic.getRawType() == Optional.class) {
      return Optional.ofNullable(value)
          .map(present -> convert(present, generic.getActualTypeArguments()[0], field));
    }
    if (value == null) {
      throw invalid(field, "is missing in the release");
    }
    if (type instanceof ParameterizedType generic) {
      return toCollection(value, generic, field);
    }
    if (type instanceof Class<?> model && model.isRecord() && value instanceof Map<?, ?> items) {
      return toRecord(items, Set.of(), model, field);
    }
    if (type instanceof Class<?> scalar) {
      return toScalar(value, scalar).orElseThrow(() -> wrongType(field, type));
    }
    throw wrongType(field, type);
  }

  private static Object toCollection(Object value, ParameterizedType type, String field) {
    Type[] parameters = type.getActualTypeArguments();
    if (type.getRawType() == List.class && value instanceof List<?> list) {
      return list.stream().map(element -> convert(element, parameters[0], field + "[]")).toList();
    }
    if (type.getRawType() == Map.class && value instanceof Map<?, ?> map) {
      Map<Object, Object> converted = new LinkedHashMap<>();
      map.forEach(
          (key, element) ->
              converted.put(
                  convert(key, parameters[0], field),
                  convert(element, parameters[1], field + "[]")));
      return Collections.unmodifiableMap(converted);
    }
    throw wrongType(field, type);
  }

  private static Optional<?> toScalar(Object value, Class<?> type) {
    Class<?> boxed = MethodType.methodType(type).wrap().returnType();
    if (boxed.isInstance(value)) {
      return Optional.of(value);
    }
    if (boxed == Integer.class && value instanceof Long number && number == number.intValue()) {
      return Optional.of(number.intValue());
    }
    if (boxed == Double.class && value instanceof Long number) {
      return Optional.of(number.doubleValue());
    }
    if (type.isEnum() && value instanceof String text) {
      return matches(List.of(type.getEnumConstants()), text).stream().findFirst();
    }
    if (type == Duration.class && value instanceof String text) {
      try {
        return Optional.of(Duration.parse(text));
      } catch (DateTimeParseException e) {
        return Optional.empty();
      }
    }
    return Optional.empty();
  }

  private static List<?> matches(Collection<?> candidates, String name) {
    String wanted = normalize(name);
    return candidates.stream()
        .filter(candidate -> normalize(candidate.toString()).equals(wanted))
        .toList();
  }

  private static String normalize(String name) {
    return PUNCTUATION.matcher(name).replaceAll("").toLowerCase(Locale.ROOT);
  }

  private static ConfigException wrongType(String field, Type type) {
    return invalid(field, "cannot be read as " + type.getTypeName());
  }

  private static ConfigException invalid(String field, String reason) {
    return new ConfigException(field + " " + reason, null);
  }
}
