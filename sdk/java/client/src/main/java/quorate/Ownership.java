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
   * @throws LockLostException if this is lost or released, or if a leader was asked to stop. Stop
   *     the work
   */
  void check();

  /**
   * Returns a stage that completes with a reason when the work must stop: at a loss, at its time
   * limit, or when a drain is over. For a leader, it completes when the drain begins. A release
   * does not complete it. Each call returns a new stage, whose callbacks delay no other.
   */
  CompletionStage<String> lost();
}
