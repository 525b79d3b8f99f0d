package quorate.internal;

import java.time.Duration;
import quorate.Barrier;
import quorate.WaitTimeoutException;

record DefaultBarrier(Core core, Resource resource, Duration ttl) implements Barrier {
  @Override
  public void arrive(String party, int count) {
    core.send(arrival(party, count, 1));
  }

  @Override
  public void await(Duration maxWait) {
    poll(null, null, core.waitingCall(maxWait), "");
  }

  @Override
  public void await(long round, Duration maxWait) {
    poll(round, null, core.waitingCall(maxWait), "");
  }

  @Override
  public void arriveAndWait(String party, int count, long round, Duration maxWait) {
    Arguments.require(
        maxWait != null, "maxWait is required because another party may never arrive");
    Call call = core.waitingCall(maxWait);
    Json barrier = core.transport.send(arrival(party, count, round), call).document();
    if (!barrier.isTrue("open")) {
      poll(round, barrier.number("create_revision"), call, "; your arrival still counts");
    }
  }

  @Override
  public void abort(String reason) {
    Json body = new Json().put("reason", reason).put("ttl", Clock.format(ttl));
    core.send(new Request("POST", resource.path() + "/abort").body(body));
  }

  private Request arrival(String party, int count, long round) {
    return new Request("PUT", resource.path() + "/" + new Resource("parties", party).path())
        .body(new Json().put("count", count).put("round", round).put("ttl", Clock.format(ttl)));
  }

  /**
   * Polls until the round opens. We send {@code createRevision} so that the server can tell if the
   * barrier was deleted between polls. If we don't know the revision yet, we send the first request
   * without a wait.
   */
  private void poll(Long round, Long createRevision, Call call, String timeoutSuffix) {
    for (boolean isProbe = createRevision == null; ; isProbe = false) {
      Request request =
          new Request("GET", resource.path())
              .query("round", round)
              .query("create_revision", createRevision);
      request.acceptsWaitTimeout = true;
      Exchange response =
          core.transport.send(isProbe ? request.query("wait", "0s") : request.longPoll(call), call);
      if (response.verdict().isSuccess()) {
        return;
      }
      Json problem = response.verdict().problem();
      if (!call.mayWait()) {
        throw new WaitTimeoutException(problem.text("detail") + timeoutSuffix);
      }
      if (createRevision == null && problem.has("create_revision")) {
        createRevision = problem.number("create_revision");
      }
    }
  }
}
