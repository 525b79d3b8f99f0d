package quorate;

import java.nio.file.Path;
import java.util.Map;

/**
 * How to follow a configuration. Start from {@link #DEFAULT}.
 *
 * @param secrets whether to read secrets. Default: false
 * @param cache a file for the last accepted release, without its secrets. It serves if no member
 *     responds within 3 s of the start, or if the program refuses the live release. Processes can
 *     share it. With a token, the client needs an explicit namespace. Default: null
 * @param clientLabels labels by which rollouts select this client. Default: none
 */
public record ConfigOptions(boolean secrets, Path cache, Map<String, String> clientLabels) {
  /** The defaults. */
  public static final ConfigOptions DEFAULT = new ConfigOptions(false, null, Map.of());

  /** Returns a copy with another {@link #secrets()}. */
  public ConfigOptions withSecrets(boolean secrets) {
    return new ConfigOptions(secrets, cache, clientLabels);
  }

  /** Returns a copy with another {@link #cache()}. */
  public ConfigOptions withCache(Path cache) {
    return new ConfigOptions(secrets, cache, clientLabels);
  }

  /** Returns a copy with another {@link #clientLabels()}. */
  public ConfigOptions withClientLabels(Map<String, String> clientLabels) {
    return new ConfigOptions(secrets, cache, clientLabels);
  }
}
