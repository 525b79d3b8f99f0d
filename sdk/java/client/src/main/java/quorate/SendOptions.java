package quorate;

import java.time.Duration;

/**
 * How to send a message. Start from {@link #DEFAULT}.
 *
 * @param delay the time until the first delivery, from 1 s to 7 days. Default: null
 * @param idempotencyKey any text of 1 to 255 UTF-8 bytes. Calls that use the same key within 24
 *     hours send only one message. Default: null, for a random key
 */
public record SendOptions(Duration delay, String idempotencyKey) {
  /** The defaults. */
  public static final SendOptions DEFAULT = new SendOptions(null, null);

  /** Returns a copy with another {@link #delay()}. */
  public SendOptions withDelay(Duration delay) {
    return new SendOptions(delay, idempotencyKey);
  }

  /** Returns a copy with another {@link #idempotencyKey()}. */
  public SendOptions withIdempotencyKey(String idempotencyKey) {
    return new SendOptions(delay, idempotencyKey);
  }
}
