package quorate.internal;

import java.util.AbstractMap;
import java.util.Map;
import java.util.Set;
import quorate.ConfigException;

/**
 * A release's items, for an application without a model. Reading a hidden secret throws, so that a
 * default can't take its place. This isn't part of the public API.
 */
public final class UntypedValues extends AbstractMap<String, Object> {
  private final Map<String, Object> values;
  private final Set<String> hidden;

  private UntypedValues(Release release) {
    values = release.values();
    hidden = release.hiddenSecrets();
  }

  /**
   * Returns the release's items, or throws if the application would lose one. Other hidden secrets
   * are accepted, so that adding one can't break a service that never used it.
   */
  static UntypedValues of(Release release, Release inUse, boolean wantsSecrets) {
    var items = new UntypedValues(release);
    for (String key : items.hidden) {
      if (wantsSecrets) {
        throw hiddenSecret(String.join(", ", items.hidden));
      }
      if (inUse.values().containsKey(key)) {
        throw new ConfigException(
            key
                + " is now a secret; restart with the secrets option or, if the application"
                + " doesn't use it, delete any cache file and restart",
            null);
      }
    }
    return items;
  }

  /** Returns the keys of the secrets that weren't fetched. */
  public Set<String> hiddenSecrets() {
    return hidden;
  }

  @Override
  public Object get(Object key) {
    if (key instanceof String name && hidden.contains(name)) {
      throw hiddenSecret(name);
    }
    return values.get(key);
  }

  @Override
  public boolean containsKey(Object key) {
    return values.containsKey(key);
  }

  @Override
  public Set<Entry<String, Object>> entrySet() {
    return values.entrySet();
  }

  private static ConfigException hiddenSecret(String key) {
    return new ConfigException(
        key
            + " is a secret; reading it requires the secrets option and a reachable member (secrets"
            + " are never cached)",
        null);
  }
}
