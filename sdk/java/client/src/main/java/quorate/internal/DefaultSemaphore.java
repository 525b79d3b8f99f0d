package quorate.internal;

import java.util.Map;
import quorate.Held;
import quorate.LockOptions;
import quorate.Semaphore;

/** A semaphore, which sets its limit before the first use. */
final class DefaultSemaphore implements Semaphore {
  private final Core core;
  private final Resource resource;
  private final int limit;
  private volatile boolean hasLimit;

  DefaultSemaphore(Core core, Resource resource, int limit) {
    Arguments.require(limit > 0, "limit must be positive");
    this.core = core;
    this.resource = resource;
    this.limit = limit;
  }

  @Override
  public Held acquire(int permits, LockOptions options) {
    Arguments.require(permits > 0 && permits <= limit, "permits must be from 1 to the limit");
    Arguments.require(!options.reentrant(), "permits are not reentrant");
    Call call = core.waitingCall(options.maxWait());
    if (!hasLimit) {
      core.transport.send(new Request("PUT", resource.path()).body(Map.of("limit", limit)), call);
      hasLimit = true;
    }
    return core.locks.acquire(
        new Target(resource, Target.Mode.PERMITS, Map.of("permits", permits)), options, call);
  }
}
