package quorate;

import java.util.concurrent.CompletionStage;

/** A lock, leadership or delivery. The client can lose it at any time, such as in a long pause. */
public interface Ownership {
  /**
   * Returns the fencing token, which rises with each owner. Let your database refuse writes with a
   * lower token than it has seen.
   */
  long token();

  /**
   * Checks the ownership without a request. It reads the clock, so it is right after a pause, too.
   *
   * @throws LockLostException if this is lost or released. Stop the work
   */
  void check();

  /** Returns a stage that completes with the reason of a loss. A release does not complete it. */
  CompletionStage<String> lost();
}
