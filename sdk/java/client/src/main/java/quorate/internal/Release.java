package quorate.internal;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import quorate.ConfigException;

/**
 * A release of a configuration.
 *
 * @param secrets the names of all secret items. Only those that were revealed have values.
 * @param revision determines which of two copies is newer. We can't use the version for that,
 *     because it goes down when a rollout is aborted.
 * @param isStale whether this came from the cache or from a member without a quorum
 */
record Release(
    long version,
    Map<String, Object> values,
    Set<String> secrets,
    long revision,
    boolean isInRollout,
    boolean isStale) {
  /** Returns a placeholder that means there was no release at the given revision. */
  static Release absent(long revision) {
    return new Release(0, Map.of(), Set.of(), revision, false, false);
  }

  /** Parses a release from a response, an event, or the cache file. */
  static Release of(Json document, boolean isStale) {
    if (!document.has("values")) {
      throw new ConfigException("the response contains no release values", null);
    }
    Map<String, Object> values = document.object("values").toMap();
    Set<String> secrets = new TreeSet<>(document.texts("secrets"));
    Json items = document.object("items");
    values.keySet().stream()
        .filter(key -> items.object(key).isTrue("secret"))
        .forEach(secrets::add);
    return new Release(
        document.number("version"),
        values,
        secrets,
        document.number("revision"),
        document.isTrue("in_rollout"),
        isStale);
  }

  boolean hasContentOf(Release other) {
    return version == other.version && values.equals(other.values);
  }

  /** Returns true if a member with a quorum served this release and no rollout can withdraw it. */
  boolean isLive() {
    return !isInRollout && !isStale;
  }

  Set<String> hiddenSecrets() {
    Set<String> hidden = new TreeSet<>(secrets);
    hidden.removeAll(values.keySet());
    return hidden;
  }

  Release withoutSecrets() {
    Map<String, Object> plain = new LinkedHashMap<>(values);
    plain.keySet().removeAll(secrets);
    return new Release(version, plain, secrets, revision, isInRollout, isStale);
  }
}
