package quorate.internal;

import java.time.Duration;
import java.util.Map;
import quorate.Latch;
import quorate.WaitTimeoutException;

/** A latch, which is created before its first use. */
final class DefaultLatch implements Latch {
  private final Core core;
  private final Resource resource;
  private final int count;
  private volatile boolean isCreated;

  DefaultLatch(Core core, Resource resource, int count) {
    Arguments.require(count > 0, "count must be positive");
    this.core = core;
    this.resource = resource;
    this.count = count;
  }

  @Override
  public long countDown() {
    return countDown(null);
  }

  @Override
  public long countDown(String party) {
    Call call = core.call();
    create(call);
    return remaining(
        new Request("POST", resource.path() + "/count-downs").body(new Json().put("by", party)),
        call);
  }

  @Override
  public void await(Duration maxWait) {
    Call call = core.waitingCall(maxWait);
    create(call);
    while (remaining(new Request("GET", resource.path()).longPoll(call), call) > 0) {
      if (!call.mayWait()) {
        throw new WaitTimeoutException(resource + " is still shut");
      }
    }
  }

  @Override
  public void delete() {
    isCreated = false;
    core.send(new Request("DELETE", resource.path()));
  }

  private void create(Call call) {
    if (!isCreated) {
      core.transport.send(new Request("PUT", resource.path()).body(Map.of("count", count)), call);
      isCreated = true;
    }
  }

  private long remaining(Request request, Call call) {
    return core.transport.send(request, call).document().number("remaining");
  }
}
