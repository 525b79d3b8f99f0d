package quorate.spring;

import java.math.BigDecimal;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.PropertySource;
import quorate.internal.UntypedValues;

/** Presents a release as Spring properties. */
final class ReleaseProperties extends MapPropertySource {
  private final Predicate<PropertySource<?>> listsSecrets;

  ReleaseProperties(QuorateConfigData.Source source, Map<String, Object> properties) {
    this(source, properties, self -> true);
  }

  /** Creates properties that only list their hidden secrets while they pass the given test. */
  ReleaseProperties(
      QuorateConfigData.Source source,
      Map<String, Object> properties,
      Predicate<PropertySource<?>> listsSecrets) {
    super(source.toString(), properties);
    this.listsSecrets = listsSecrets;
  }

  /** Converts the values that the client delivers. */
  static Map<String, Object> of(Map<String, Object> values) {
    Map<String, Object> properties = new LinkedHashMap<>();
    values.forEach((key, value) -> flatten(key, value, properties));
    for (String key : ((UntypedValues) values).hiddenSecrets()) {
      properties.put(key, new HiddenSecret(key));
    }
    return properties;
  }

  @Override
  public String[] getPropertyNames() {
    String[] names = super.getPropertyNames();
    if (listsSecrets.test(this)) {
      return names;
    }
    return Stream.of(names)
        .filter(key -> !(source.get(key) instanceof HiddenSecret))
        .toArray(String[]::new);
  }

  /** Leaves out the values, which Spring would include at the DEBUG level. */
  @Override
  public String toString() {
    return getName();
  }

  /** Flattens a value into the names that Spring's loader would produce for the equivalent YAML. */
  private static void flatten(String key, Object value, Map<String, Object> flat) {
    if (value instanceof Map<?, ?> map && !map.isEmpty()) {
      map.forEach((field, element) ->
          flatten(key + (field.toString().startsWith("[") ? "" : ".") + field, element, flat));
    } else if (value instanceof List<?> list && !list.isEmpty()) {
      for (int i = 0; i < list.size(); i++) {
        flatten(key + "[" + i + "]", list.get(i), flat);
      }
    } else if (value instanceof Double number && number % 1 != 0) {
      // Spring would truncate a Double to fit an integer field, but it rejects the same text.
      flat.put(key, BigDecimal.valueOf(number).stripTrailingZeros().toPlainString());
    } else {
      flat.put(key, value == null || value instanceof Map || value instanceof List ? "" : value);
    }
  }
}
