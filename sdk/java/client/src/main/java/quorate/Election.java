package quorate;

import java.time.Duration;
import java.util.Optional;

/**
 * An election in which one candidate becomes the leader. Any client can look up who that is.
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
   * Waits indefinitely to become the leader for one term. Other clients can see {@code value}, so
   * you can use it to advertise an address, for example.
   */
  default Held campaign(String value) {
    return campaign(value, null);
  }

  /**
   * Waits to become the leader for one term.
   *
   * <p>The handle's {@link Held#lost} stage also completes when the client starts closing. When
   * that happens, stop working and close the handle so that the next leader can take over.
   *
   * @param maxWait how long to wait, or null to wait indefinitely
   * @throws LockHeldException if another candidate is still the leader after {@code maxWait}
   */
  Held campaign(String value, Duration maxWait);

  /**
   * Campaigns in the background and calls {@code lead} for each term this candidate wins.
   *
   * <p>Whether {@code lead} returns or throws, the client resigns and then campaigns again, unless
   * the worker has been stopped. It never resigns while {@code lead} is still running.
   *
   * @param lead the leader's work, which must return when the term {@linkplain Term#awaitEnd ends}.
   *     The client interrupts its thread at that point: when leadership is lost, the worker starts
   *     stopping, or the client starts closing.
   */
  default Worker run(String value, Handler<Term> lead) {
    return run(value, lead, (HealthCheck) null);
  }

  /**
   * Like {@link #run(String, Handler)}, but gives up leadership if the leader becomes unhealthy.
   *
   * <p>The client calls {@code health} about once per second throughout each term, on another
   * thread. The check may spend a total of 10 seconds failing or hanging, and each pass takes 0.1
   * seconds off the time spent so far. After that, the client ends the term and passes the failure
   * to the {@linkplain Quorate.Builder#onError error listener}. It resigns when {@code lead}
   * returns, or after a third of the TTL <b>even if {@code lead} is still running</b>.
   *
   * <p>The client campaigns again once {@code lead} has returned and a new check has passed. Calls
   * never overlap, so one that hangs forever keeps this candidate out of the election.
   *
   * @param health a check that fails by throwing, or null for none
   */
  Worker run(String value, Handler<Term> lead, HealthCheck health);

  /**
   * Like {@link #run(String, Handler, HealthCheck)}, but the check can also fail by returning
   * false.
   */
  default Worker run(String value, Handler<Term> lead, HealthCheck.Condition health) {
    return run(value, lead, (HealthCheck) health);
  }

  /** Returns the current leader, or empty if there is none. */
  Optional<Leader> leader();

  /** Returns a subscription that yields the current leader, followed by every change of leader. */
  Subscription<Optional<Leader>> observe();

  /**
   * The leader of an election.
   *
   * @param value the value the leader campaigned with
   * @param name the name of the leader's client, or an empty string
   * @param token the leader's fencing token
   */
  record Leader(String value, String name, long token) {}

  /** A single term of leadership. */
  interface Term extends Held {
    /**
     * Blocks until leadership is lost, the worker is told to stop, or the thread is interrupted.
     * The client ends a term by interrupting the thread, and this method clears that interrupt so
     * that the leader can still finish a write.
     *
     * @return true if the leader must return now, or false if {@code maxWait} elapsed
     */
    boolean awaitEnd(Duration maxWait);
  }
}
