package quorate;

import java.util.List;

/**
 * Options for publishing a release. Start from {@link #DEFAULT} and change what you need.
 *
 * @param message a human-readable description of the release. Defaults to an empty string.
 * @param rollout how to roll out the release. Defaults to null, which makes it live immediately.
 * @param secret the changed keys to store as secrets. Defaults to an empty list.
 * @param allowExposed whether a key may become secret with a value that an earlier release shows.
 *     Defaults to false, in which case that fails with {@code secret-exposed}.
 */
public record PublishOptions(
    String message, Rollout rollout, List<String> secret, boolean allowExposed) {
  /** The default options: no message, rollout, or new secrets. */
  public static final PublishOptions DEFAULT = new PublishOptions("", null, List.of(), false);

  /** Returns a copy with the given message. */
  public PublishOptions withMessage(String message) {
    return new PublishOptions(message, rollout, secret, allowExposed);
  }

  /** Returns a copy with the given rollout. */
  public PublishOptions withRollout(Rollout rollout) {
    return new PublishOptions(message, rollout, secret, allowExposed);
  }

  /** Returns a copy that stores the given keys as secrets. */
  public PublishOptions withSecret(String... keys) {
    return new PublishOptions(message, rollout, List.of(keys), allowExposed);
  }

  /** Returns a copy that does or doesn't accept a secret whose value an earlier release shows. */
  public PublishOptions withAllowExposed(boolean allowExposed) {
    return new PublishOptions(message, rollout, secret, allowExposed);
  }
}
