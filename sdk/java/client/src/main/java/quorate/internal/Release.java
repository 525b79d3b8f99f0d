package quorate.internal;

import java.util.Collections;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import quorate.ConfigException;

/**
 * A release of a configuration.
 *
 * @param secrets the names of all secret items. Only revealed ones have a value
 * @param revision orders two copies. The version cannot, because an aborted rollout lowers it
 */
record Release(
    long version, Map<String, Object> values, Set<String> secrets, long revision, boolean isStale) {
  static final Release NONE = new Release(0, Map.of(), Set.of(), 0, false);

  /** Reads a response, a snapshot or a cache file. */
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
    return of(document, values, secrets);
  }

  private static Release of(Json document, Map<String, Object> values, Set<String> secrets) {
    long version = document.has("version") ? document.number("version") : 0;
    return new Release(
        version, values, secrets, document.number("revision"), document.isTrue("stale"));
  }

  /** Returns a copy with the data of an event {@code part} or {@code release}. */
  Release updated(Json event) {
    Map<String, Object> nextValues = new TreeMap<>(values);
    Set<String> nextSecrets = new TreeSet<>(secrets);
    for (Json change : event.objects("changes")) {
      String key = change.text("key");
      Map<String, Object> fields = change.toMap();
      nextValues.remove(key);
      nextSecrets.remove(key);
      if (fields.containsKey("value")) {
        nextValues.put(key, fields.get("value"));
      }
      if (change.isTrue("secret")) {
        nextSecrets.add(key);
      }
    }
    return of(event, Collections.unmodifiableMap(nextValues), nextSecrets);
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
