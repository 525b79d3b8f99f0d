package quorate.internal;

import java.lang.invoke.MethodType;
import java.lang.reflect.Constructor;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.function.Function;
import java.util.stream.Stream;
import quorate.ConfigException;

/**
 * Binds a release to a record. Unlike a JSON library, it never fills in a zero or a null for a
 * missing value. Its errors leave out values, since they may be secret.
 */
final class Binder {
  private static final Map<Class<?>, Function<Object, ?>> PARSERS =
      Map.ofEntries(
          Map.entry(String.class, Scalars::toText),
          Map.entry(Boolean.class, Scalars::toBoolean),
          Map.entry(Byte.class, value -> Scalars.toInteger(value).byteValueExact()),
          Map.entry(Short.class, value -> Scalars.toInteger(value).shortValueExact()),
          Map.entry(Integer.class, value -> Scalars.toInteger(value).intValueExact()),
          Map.entry(Long.class, value -> Scalars.toInteger(value).longValueExact()),
          Map.entry(BigInteger.class, Scalars::toInteger),
          Map.entry(Float.class, value -> Scalars.toFloat(value, Float::valueOf)),
          Map.entry(Double.class, value -> Scalars.toFloat(value, Double::valueOf)),
          Map.entry(BigDecimal.class, Scalars::toDecimal),
          Map.entry(Duration.class, Scalars::toDuration),
          Map.entry(URI.class, value -> URI.create(Scalars.toText(value))),
          Map.entry(Path.class, value -> Path.of(Scalars.toText(value))));

  private static final Set<Type> INTEGERS =
      Set.of(Byte.class, Short.class, Integer.class, Long.class, BigInteger.class);

  private static final Map<Type, String> ACCEPTED_FORMS =
      Map.of(
          boolean.class, "true or false",
          Boolean.class, "true or false",
          Duration.class, "a duration in ms, s, m, or h, such as \"30s\" or \"1h30m\"");

  private Binder() {}

  static <T> T bind(Release release, Class<T> model) {
    return toRecord(ConfigNode.root(model.getSimpleName(), release), model);
  }

  private static <T> T toRecord(ConfigNode node, Class<T> model) {
    RecordComponent[] components = model.getRecordComponents();
    List<ConfigNode> fields = node.fields(fieldsOf(model));
    Class<?>[] types = new Class<?>[components.length];
    Object[] arguments = new Object[components.length];
    for (int i = 0; i < components.length; i++) {
      types[i] = components[i].getType();
      arguments[i] = convert(fields.get(i), components[i].getGenericType());
    }
    try {
      Constructor<T> constructor = model.getDeclaredConstructor(types);
      constructor.setAccessible(true);
      return constructor.newInstance(arguments);
    } catch (ReflectiveOperationException e) {
      Throwable cause = Objects.requireNonNullElse(e.getCause(), e);
      throw new ConfigException(
          node.name() + " rejected the configuration values: " + cause, cause);
    }
  }

  private static Object convert(ConfigNode node, Type type) {
    boolean isMissing = !node.isObject() && node.leafValue() == null;
    if (type instanceof ParameterizedType generic && generic.getRawType() == Optional.class) {
      return isMissing
          ? Optional.empty()
          : Optional.of(convert(node, generic.getActualTypeArguments()[0]));
    }
    if (type == Object.class && !node.entries().isEmpty()) {
      return node.isObject() ? toMap(node, String.class, Object.class) : node.leafValue();
    }
    if (isMissing) {
      throw node.invalid("is missing from the release");
    }
    if (type instanceof ParameterizedType generic) {
      return toCollection(node, generic);
    }
    if (type instanceof Class<?> model && model.isRecord() && node.isObject()) {
      return toRecord(node, model);
    }
    if (type instanceof Class<?> scalar && !node.isObject()) {
      return toScalar(node.leafValue(), scalar).orElseThrow(() -> wrongType(node, type));
    }
    throw wrongType(node, type);
  }

  private static Object toCollection(ConfigNode node, ParameterizedType type) {
    Type raw = type.getRawType();
    Type[] parameters = type.getActualTypeArguments();
    if (raw == Map.class && node.isObject()) {
      return toMap(node, parameters[0], parameters[1]);
    }
    if ((raw == List.class || raw == Set.class)
        && !node.isObject()
        && node.leafValue() instanceof List<?> list) {
      List<Object> elements =
          list.stream().map(each -> convert(node.element(each), parameters[0])).toList();
      return raw == List.class
          ? elements
          : Collections.unmodifiableSet(new LinkedHashSet<>(elements));
    }
    throw wrongType(node, type);
  }

  private static Map<Object, Object> toMap(ConfigNode node, Type keys, Type values) {
    Map<Object, Object> map = new LinkedHashMap<>();
    for (var entry : membersOf(node, values).entrySet()) {
      ConfigNode member = entry.getValue();
      Object key = convert(member.element(entry.getKey()), keys);
      if (INTEGERS.contains(keys) && !key.toString().equals(entry.getKey())) {
        throw member.expected("under an integer key in plain digits");
      }
      if (map.containsKey(key)) {
        throw member.expected("under a key that no other entry has");
      }
      map.put(key, convert(member, values));
    }
    return Collections.unmodifiableMap(map);
  }

  /** Returns a map's members. The type of its values determines where its keys end. */
  private static Map<String, ConfigNode> membersOf(ConfigNode node, Type values) {
    if (values instanceof ParameterizedType generic) {
      if (generic.getRawType() == Optional.class) {
        return membersOf(node, generic.getActualTypeArguments()[0]);
      }
      return generic.getRawType() == Map.class ? node.members() : node.flatMembers();
    }
    if (values instanceof Class<?> model && model.isRecord()) {
      return node.recordMembers(fieldsOf(model));
    }
    return values == Object.class ? node.members() : node.flatMembers();
  }

  private static List<String> fieldsOf(Class<?> model) {
    return Stream.of(model.getRecordComponents()).map(RecordComponent::getName).toList();
  }

  private static Optional<?> toScalar(Object value, Class<?> type) {
    Class<?> boxed = MethodType.methodType(type).wrap().returnType();
    if (boxed.isInstance(value)) {
      return Optional.of(value);
    }
    if (type.isEnum() && value instanceof String text) {
      String wanted = ConfigNode.normalize(text);
      return Stream.of(type.getEnumConstants())
          .filter(each -> ConfigNode.normalize(each.toString()).equals(wanted))
          .findFirst();
    }
    try {
      return Optional.ofNullable(PARSERS.get(boxed)).map(parser -> parser.apply(value));
    } catch (IllegalArgumentException | ArithmeticException e) {
      return Optional.empty();
    }
  }

  private static ConfigException wrongType(ConfigNode node, Type type) {
    return node.expected(ACCEPTED_FORMS.getOrDefault(type, type.getTypeName()));
  }
}
