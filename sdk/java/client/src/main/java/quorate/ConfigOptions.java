package quorate;

import java.nio.file.Path;
import java.util.List;
import java.util.Map;

/**
 * How to follow a configuration. Start from {@link #DEFAULT}.
 *
 * @param secrets whether to read secrets. Default: false
 * @param cache a file for the last accepted release, without its secrets. It serves if no member
 *     responds within 3 s of the start, or if the program refuses the live release. Processes can
 *     share it. Default: null
 * @param label the label to follow. Default: null, for {@code live}
 * @param cluster puts the environment {@code ENV.CLUSTER} on top. Default: null
 * @param layers the environments to combine, lowest first. Default: empty, for {@code base} and the
 *     configuration's own
 * @param clientLabels labels by which rollouts select this client. Default: none
 */
public record ConfigOptions(
    boolean secrets,
    Path cache,
    String label,
    String cluster,
    List<String> layers,
    Map<String, String> clientLabels) {
  /** The defaults. */
  public static final ConfigOptions DEFAULT =
      new ConfigOptions(false, null, null, null, List.of(), Map.of());

  /** Returns a copy with another {@link #secrets()}. */
  public ConfigOptions withSecrets(boolean secrets) {
    return new ConfigOptions(secrets, cache, label, cluster, layers, clientLabels);
  }

  /** Returns a copy with another {@link #cache()}. */
  public ConfigOptions withCache(Path cache) {
    return new ConfigOptions(secrets, cache, label, cluster, layers, clientLabels);
  }

  /** Returns a copy with another {@link #label()}. */
  public ConfigOptions withLabel(String label) {
    return new ConfigOptions(secrets, cache, label, cluster, layers, clientLabels);
  }

  /** Returns a copy with another {@link #cluster()}. */
  public ConfigOptions withCluster(String cluster) {
    return new ConfigOptions(secrets, cache, label, cluster, layers, clientLabels);
  }

  /** Returns a copy with another {@link #layers()}. */
  public ConfigOptions withLayers(List<String> layers) {
    return new ConfigOptions(secrets, cache, label, cluster, layers, clientLabels);
  }

  /** Returns a copy with another {@link #clientLabels()}. */
  public ConfigOptions withClientLabels(Map<String, String> clientLabels) {
    return new ConfigOptions(secrets, cache, label, cluster, layers, clientLabels);
  }
}
