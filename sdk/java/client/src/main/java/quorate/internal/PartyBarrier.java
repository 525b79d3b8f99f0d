package quorate.internal;

import java.time.Duration;
import quorate.CyclicBarrier;
import quorate.DoubleBarrier;

/** One party of a cyclic barrier. A double barrier is its first two rounds. */
record PartyBarrier(Core core, Resource resource, int count, String party, Duration ttl)
    implements DoubleBarrier, CyclicBarrier {
  @Override
  public void arrive(long round, Duration maxWait) {
    Arguments.require(maxWait != null, "a party needs a maximum wait, because another one may die");
    Barriers.await(core, () -> Barriers.arrival(resource, count, party, round, ttl), maxWait);
  }

  @Override
  public void enter(Duration maxWait) {
    arrive(1, maxWait);
  }

  @Override
  public void leave(Duration maxWait) {
    arrive(2, maxWait);
  }

  @Override
  public void abort(String reason) {
    core.send(Barriers.abort(resource, reason, ttl));
  }
}
