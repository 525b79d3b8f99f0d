package quorate.spring;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.springframework.boot.context.properties.source.ConfigurationProperty;
import org.springframework.boot.context.properties.source.ConfigurationPropertyCaching;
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
  /** A source, along with a view of it that matches names by Spring Boot's relaxed rules. */
  private record Source(PropertySource<?> exact, ConfigurationPropertySource relaxed) {
    Source(PropertySource<?> exact) {
      this(exact, ConfigurationPropertySource.from(exact));
    }
  }

  private final List<Source> higher;

  Overrides(ConfigurableEnvironment environment, String importName) {
    higher =
        environment.getPropertySources().stream()
            .takeWhile(source -> !source.getName().equals(importName))
            // This excludes Spring Boot's view of all the sources, which would include our own.
            .filter(source -> source instanceof EnumerablePropertySource)
            .map(Source::new)
            .toList();
    // Without this, each lookup would go through all of a source's names to see if they've changed.
    ConfigurationPropertyCaching.get(higher.stream().map(Source::relaxed).toList()).enable();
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
    for (Source source : higher) {
      ConfigurationProperty property = source.relaxed.getConfigurationProperty(name);
      Object other = property == null ? source.exact.getProperty(key) : property.getValue();
      if (other != null) {
        return !HiddenSecret.comparable(other).equals(value.toString());
      }
      if (hasListOf(source.relaxed, name)) {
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
