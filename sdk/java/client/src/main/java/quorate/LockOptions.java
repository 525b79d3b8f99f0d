package quorate;

import java.time.Duration;
import java.util.Map;

/**
 * How to take a lock or permits. Start from {@link #DEFAULT}.
 *
 * @param maxWait the longest wait. Zero tries once. Default: null, for no limit
 * @param holdAtMost after this time, the client signals a loss and releases. Default: null, for no
 *     limit
 * @param reentrant whether a thread that holds the lock gets it again at once. The last close
 *     releases it. Default: false
 * @param meta up to 4 KiB of JSON that others see beside the claim. Default: null
 */
public record LockOptions(
    Duration maxWait, Duration holdAtMost, boolean reentrant, Map<String, ?> meta) {
  /** The defaults. */
  public static final LockOptions DEFAULT = new LockOptions(null, null, false, null);

  /** Returns a copy with another {@link #maxWait()}. */
  public LockOptions withMaxWait(Duration maxWait) {
    return new LockOptions(maxWait, holdAtMost, reentrant, meta);
  }

  /** Returns a copy with another {@link #holdAtMost()}. */
  public LockOptions withHoldAtMost(Duration holdAtMost) {
    return new LockOptions(maxWait, holdAtMost, reentrant, meta);
  }

  /** Returns a copy with another {@link #reentrant()}. */
  public LockOptions withReentrant(boolean reentrant) {
    return new LockOptions(maxWait, holdAtMost, reentrant, meta);
  }

  /** Returns a copy with another {@link #meta()}. */
  public LockOptions withMeta(Map<String, ?> meta) {
    return new LockOptions(maxWait, holdAtMost, reentrant, meta);
  }
}
