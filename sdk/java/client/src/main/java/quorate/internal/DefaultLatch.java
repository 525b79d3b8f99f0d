package quorate.internal;

import java.time.Duration;
import quorate.Latch;

/** A latch. */
record DefaultLatch(Core core, Resource resource) implements Latch {
  @Override
  public void countDown(int count, String party, Duration ttl) {
    core.send(Barriers.arrival(resource, count, party, null, ttl));
  }

  @Override
  public void await(Duration maxWait) {
    Barriers.await(core, () -> new Request("GET", resource.path()), maxWait);
  }

  @Override
  public void abort(String reason, Duration ttl) {
    core.send(Barriers.abort(resource, reason, ttl));
  }
}
