package quorate;

import java.time.Duration;
import java.util.function.Consumer;

/**
 * How to handle messages. Start from {@link #DEFAULT}.
 *
 * @param workers how many handlers run at once. Default: 1
 * @param maxAttempts after so many deliveries, a message moves to the queue {@code NAME.dead}.
 *     Default: null, for the queue's own setting
 * @param timeout after this time, a handler counts as failed and is interrupted. Its message
 *     returns to the queue when it has ended, or a third of the TTL later. Default: null, for no
 *     limit
 * @param onError gets the errors of handlers and of the worker. Default: null, for the client's
 *     listener
 */
public record WorkOptions(
    int workers, Integer maxAttempts, Duration timeout, Consumer<Throwable> onError) {
  /** The defaults. */
  public static final WorkOptions DEFAULT = new WorkOptions(1, null, null, null);

  /** Returns a copy with another {@link #workers()}. */
  public WorkOptions withWorkers(int workers) {
    return new WorkOptions(workers, maxAttempts, timeout, onError);
  }

  /** Returns a copy with another {@link #maxAttempts()}. */
  public WorkOptions withMaxAttempts(int maxAttempts) {
    return new WorkOptions(workers, maxAttempts, timeout, onError);
  }

  /** Returns a copy with another {@link #timeout()}. */
  public WorkOptions withTimeout(Duration timeout) {
    return new WorkOptions(workers, maxAttempts, timeout, onError);
  }

  /** Returns a copy with another {@link #onError()}. */
  public WorkOptions withOnError(Consumer<Throwable> onError) {
    return new WorkOptions(workers, maxAttempts, timeout, onError);
  }
}
