package quorate;

import java.util.Map;
import java.util.concurrent.CompletionStage;

/**
 * Several locks that this client holds. Each has its own fencing token. Any thread can release
 * them.
 *
 * <pre>{@code
 * try (HeldLocks both = quorate.locks(List.of("account-1", "account-2"))) {
 *   quorate.kv().put("balance-1", value, WriteOptions.DEFAULT.withFence(both.get("account-1")));
 * }
 * }</pre>
 */
public interface HeldLocks extends AutoCloseable {
  /** Returns the fencing token of each lock, by its name. */
  Map<String, Long> tokens();

  /**
   * Returns one of the locks, such as for a {@linkplain WriteOptions#withFence fence}. It needs no
   * {@code close} of its own.
   *
   * @throws IllegalArgumentException if none of the locks has this name
   */
  Held get(String name);

  /**
   * Checks all locks without a request.
   *
   * @throws LockLostException if one is lost or released. Stop the work
   */
  void check();

  /**
   * Returns a stage that completes with the reason of the first loss. The other locks stay held
   * until {@link #close}, so that the work can stop first.
   */
  CompletionStage<String> lost();

  /**
   * Releases all locks, as {@link Held#close} does.
   *
   * @throws LockLostException if one was lost before. The others are released all the same
   */
  @Override
  void close();
}
