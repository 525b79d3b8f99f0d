package quorate.internal;

import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import quorate.ConfigException;

/**
 * A release of a configuration.
 *
 * @param secrets the names of all secret items. Only revealed ones have a value
 */
record Release(long version, Map<String, Object> values, Set<String> secrets) {
  /** Reads a response or a cache file. */
  static Release of(Json document) {
    if (!document.has("values")) {
      throw new ConfigException("the release has no values", null);
    }
    Map<String, Object> values = document.object("values").toMap();
    Set<String> secrets = new TreeSet<>(document.texts("secrets"));
    Json items = document.object("items");
    values.keySet().stream()
        .filter(key -> items.object(key).isTrue("secret"))
        .forEach(secrets::add);
    return new Release(document.number("version"), values, secrets);
  }

  Set<String> hiddenSecrets() {
    Set<String> hidden = new TreeSet<>(secrets);
    hidden.removeAll(values.keySet());
    return hidden;
  }

  /** Returns the values, for a program that needs all secrets. */
  Map<String, Object> valuesWithSecrets() {
    if (!hiddenSecrets().isEmpty()) {
      throw new ConfigException("these secrets are not available: " + hiddenSecrets(), null);
    }
    return values;
  }
}
