package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Collection;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;

/**
 * What a caller wants to hold.
 *
 * @param gates the resources whose local gates it passes, in order
 * @param fields the fields of its request
 */
record Target(Resource resource, Mode mode, List<Resource> gates, Map<String, ?> fields) {
  /** How holders share the resource. */
  enum Mode {
    EXCLUSIVE,
    READ,
    WRITE,
    PERMITS
  }

  private static final int SET_NAME_BYTES = 16;

  Target(Resource resource, Mode mode, Map<String, ?> fields) {
    this(resource, mode, List.of(resource), fields);
  }

  static Target lock(String name) {
    return new Target(new Resource("locks", name), Mode.EXCLUSIVE, Map.of());
  }

  static Target lockSet(Collection<String> names) {
    Arguments.require(!names.isEmpty(), "a lock set needs a lock");
    List<String> sorted = List.copyOf(new TreeSet<>(names));
    List<Resource> locks = sorted.stream().map(name -> new Resource("locks", name)).toList();
    return new Target(
        new Resource("lock-sets", setName(sorted)), Mode.EXCLUSIVE, locks, Map.of("locks", sorted));
  }

  private static String setName(List<String> names) {
    try {
      byte[] hash =
          MessageDigest.getInstance("SHA-256").digest(String.join("\n", names).getBytes(UTF_8));
      return HexFormat.of().formatHex(hash, 0, SET_NAME_BYTES);
    } catch (NoSuchAlgorithmException e) {
      throw new AssertionError("each JVM has SHA-256", e);
    }
  }
}
