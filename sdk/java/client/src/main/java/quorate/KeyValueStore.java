package quorate;

import java.util.List;
import java.util.Optional;

/**
 * The keys of the store. They are UTF-8 text, and belong to no namespace.
 *
 * <pre>{@code
 * quorate.kv().put("last-run", data, WriteOptions.DEFAULT.withFence(held));
 * }</pre>
 */
public interface KeyValueStore {
  /** Reads a key, if it exists. */
  Optional<Entry> get(String key);

  /** Reads all keys with a prefix, in order and at one revision. */
  List<Entry> list(String prefix);

  /** Writes a key, and returns its new revision. */
  default long put(String key, byte[] value) {
    return put(key, value, WriteOptions.DEFAULT);
  }

  /**
   * Writes a key if the conditions hold, and returns its new revision.
   *
   * @throws ProblemException with the code {@code version-conflict} or {@code fencing-token-stale}.
   *     Nothing was written
   * @throws UnavailableException with an {@linkplain UnavailableException#isOutcomeUnknown unknown
   *     outcome} if the response is lost. The client does not resend the write, because that could
   *     undo a later one. It may still commit, so read the key, and retry with {@link
   *     WriteOptions#ifRevision()}
   */
  long put(String key, byte[] value, WriteOptions options);

  /** Deletes a key, if it exists. */
  default void delete(String key) {
    delete(key, WriteOptions.DEFAULT);
  }

  /**
   * Deletes a key if the conditions hold. It fails as {@link #put(String, byte[], WriteOptions)}
   * does.
   */
  void delete(String key, WriteOptions options);

  /**
   * Follows the keys with a prefix: each existing key, and then each change. If the history was
   * compacted during an outage, the watch gives each key again, and the deletions that it has
   * missed.
   */
  Subscription<Change> watch(String prefix);

  /**
   * A key with its value.
   *
   * @param revision the revision of its last change
   */
  record Entry(String key, byte[] value, long revision) {}

  /**
   * A change of a key.
   *
   * @param value empty after a deletion
   */
  record Change(String key, Optional<byte[]> value, long revision) {}
}
