package quorate.internal;

import java.time.Duration;
import quorate.Barrier;

/** A barrier. */
record DefaultBarrier(Core core, Resource resource) implements Barrier {
  @Override
  public void hold() {
    core.send(new Request("PUT", resource.path()).idempotent());
  }

  @Override
  public void release() {
    core.send(new Request("DELETE", resource.path()).idempotent());
  }

  @Override
  public void await(Duration maxWait) {
    Barriers.await(core, () -> new Request("GET", resource.path()), maxWait);
  }
}
