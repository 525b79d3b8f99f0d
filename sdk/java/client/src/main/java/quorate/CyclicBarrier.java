package quorate;

import java.time.Duration;

/**
 * One party of a barrier at which all parties meet in each round. An arrival outlasts its process,
 * so a restarted party continues under its name.
 *
 * <pre>{@code
 * var barrier = quorate.cyclicBarrier("run-42", 8, "worker-3");
 * barrier.arrive(1, Duration.ofMinutes(10));
 * }</pre>
 */
public interface CyclicBarrier {
  /**
   * Arrives in a round, and waits for all parties. Repeating this party's latest round only waits.
   *
   * @param round from 1
   * @param maxWait not null, because only a timeout shows that another party has died
   * @throws WaitTimeoutException if some are missing after {@code maxWait}. The arrival still
   *     counts, so wait again, or {@link #abort}
   * @throws ProblemException with the code {@code barrier-broken} after an abort, {@code
   *     barrier-full} for a surplus party, {@code barrier-mismatch} for another count or round, or
   *     {@code barrier-not-found} if the barrier expires or is deleted during the wait
   */
  void arrive(long round, Duration maxWait);

  /** Breaks the barrier for good. All parties of an unfinished round fail with this reason. */
  void abort(String reason);
}
