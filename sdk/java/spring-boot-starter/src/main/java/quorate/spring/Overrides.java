package quorate.spring;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.springframework.boot.context.properties.source.ConfigurationProperty;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertyState;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.PropertySource;

/**
 * Identifies the imported keys that have no effect, because a source with higher precedence gives
 * them a different value.
 */
final class Overrides {
  private final List<PropertySource<?>> higher;

  Overrides(ConfigurableEnvironment environment, String importName) {
    higher =
        environment.getPropertySources().stream()
            .takeWhile(source -> !source.getName().equals(importName))
            // This excludes Spring Boot's view of all the sources, which would include our own.
            .filter(source -> source instanceof EnumerablePropertySource)
            .toList();
  }

  Set<String> keysOf(Map<String, Object> properties) {
    Set<String> keys = new TreeSet<>(properties.keySet());
    keys.removeIf(key -> !isOverridden(key, properties.get(key)));
    return keys;
  }

  private boolean isOverridden(String key, Object value) {
    if (value instanceof HiddenSecret) {
      return false;
    }
    var name = ConfigurationPropertyName.adapt(key, '.');
    for (PropertySource<?> source : higher) {
      var relaxed = ConfigurationPropertySource.from(source);
      ConfigurationProperty property = relaxed.getConfigurationProperty(name);
      Object other = property == null ? source.getProperty(key) : property.getValue();
      if (other != null) {
        return !HiddenSecret.comparable(other).equals(value.toString());
      }
      if (hasListOf(relaxed, name)) {
        return true;
      }
    }
    return false;
  }

  /**
   * Returns whether the source defines a list that contains the name. Spring takes all of a list's
   * elements from a single source.
   */
  private static boolean hasListOf(
      ConfigurationPropertySource source, ConfigurationPropertyName name) {
    for (int i = 1; i < name.getNumberOfElements(); i++) {
      if (name.isNumericIndex(i)) {
        ConfigurationPropertyName list = name.chop(i);
        return source.getConfigurationProperty(list) != null
            || source.containsDescendantOf(list) == ConfigurationPropertyState.PRESENT;
      }
    }
    return false;
  }
}
