package quorate;

import java.time.Duration;
import java.util.Optional;

/**
 * An election: one candidate leads, and all clients can find it.
 *
 * <pre>{@code
 * quorate.election("billing").run("10.0.0.7:8080", term -> {
 *   while (!term.awaitEnd(Duration.ofSeconds(5))) {
 *     bill(term.token());
 *   }
 * });
 * }</pre>
 */
public interface Election {
  /**
   * Waits without a limit to lead for one term. Others can read {@code value}, such as an address.
   */
  default Held campaign(String value) {
    return campaign(value, null);
  }

  /**
   * Waits to lead for one term. Its {@link Held#lost} also completes when the client begins to
   * close. Stop the work then, and close the handle, so that the next leader can begin.
   *
   * @param maxWait null for no limit
   * @throws LockHeldException if another candidate still leads after {@code maxWait}
   */
  Held campaign(String value, Duration maxWait);

  /**
   * Campaigns in the background, and calls {@code lead} in each term. When {@code lead} ends in any
   * way, the client resigns, and campaigns again unless it was stopped. It never resigns while
   * {@code lead} runs.
   *
   * @param lead must return when its term {@linkplain Term#awaitEnd ends}. The client then
   *     interrupts its thread: at a loss, and when a stop or a close begins
   */
  Worker run(String value, Handler<Term> lead);

  /** Returns the leader, if there is one. */
  Optional<Leader> leader();

  /** Follows the leader: the present one, and then each change. */
  Subscription<Optional<Leader>> observe();

  /**
   * The leader of an election.
   *
   * @param value what it has campaigned with
   * @param name the name of its client, or an empty string
   * @param token its fencing token
   */
  record Leader(String value, String name, long token) {}

  /** One period of leadership. */
  interface Term extends Held {
    /**
     * Waits until the leadership is lost, the worker is asked to stop, or this thread is
     * interrupted. It clears the interrupt with which the client ends a term, so that the leader
     * can still finish a write.
     *
     * @return true if the leader must return now, false if {@code maxWait} has passed
     */
    boolean awaitEnd(Duration maxWait);
  }
}
