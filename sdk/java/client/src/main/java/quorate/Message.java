package quorate;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;

/**
 * A delivery of a message, or a tick of a schedule. The client owns it until its handler returns.
 */
public interface Message extends Ownership {
  /** Returns a message for a unit test of a handler. It is never lost. */
  static Message of(String id, byte[] value, int attempt, long token) {
    record Fixed(String id, byte[] value, int attempt, long token) implements Message {
      @Override
      public void check() {}

      @Override
      public CompletionStage<String> lost() {
        return new CompletableFuture<>();
      }
    }
    return new Fixed(id, value, attempt, token);
  }

  /** Returns the id, which is the same in each delivery. */
  String id();

  /** Returns the bytes that were sent. */
  byte[] value();

  /** Returns the value as UTF-8. */
  default String text() {
    return new String(value(), UTF_8);
  }

  /** Returns the number of this delivery, from 1. */
  int attempt();
}
