package quorate.internal;

import java.time.Duration;
import quorate.Barrier;
import quorate.WaitTimeoutException;

/** A barrier. */
record DefaultBarrier(Core core, Resource resource) implements Barrier {
  @Override
  public void hold() {
    core.send(new Request("PUT", resource.path()));
  }

  @Override
  public void release() {
    core.send(new Request("DELETE", resource.path()));
  }

  @Override
  public void await(Duration maxWait) {
    Call call = core.waitingCall(maxWait);
    Json first = core.transport.send(new Request("GET", resource.path()), call).document();
    Json state = first;
    // With another revision, the barrier was released and held again between two polls.
    while (state.isTrue("held")
        && state.number("create_revision") == first.number("create_revision")) {
      if (!call.mayWait()) {
        throw new WaitTimeoutException(resource + " is still held");
      }
      state =
          core.transport.send(new Request("GET", resource.path()).longPoll(call), call).document();
    }
  }
}
