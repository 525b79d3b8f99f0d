package quorate.internal;

import java.time.Duration;
import java.util.function.Supplier;
import quorate.WaitTimeoutException;

/** The requests that gates, latches and cyclic barriers share. */
final class Barriers {
  private Barriers() {}

  /** Returns a party's arrival. The round is null for a latch. */
  static Request arrival(Resource barrier, int count, String party, Long round, Duration ttl) {
    return new Request("PUT", barrier.path() + "/" + new Resource("parties", party).path())
        .body(new Json().put("count", count).put("round", round).put("ttl", Clock.format(ttl)));
  }

  static Request abort(Resource barrier, String reason, Duration ttl) {
    return new Request("POST", barrier.path() + "/abort")
        .body(new Json().put("reason", reason).put("ttl", Clock.format(ttl)));
  }

  /**
   * Repeats a request until its barrier opens. The first one does not wait, so that the client
   * learns the barrier's revision at once. With that, a member recognizes an opening or a deletion
   * between two polls.
   */
  static void await(Core core, Supplier<Request> requests, Duration maxWait) {
    Call call = core.waitingCall(maxWait);
    Request request = requests.get().query("wait", "0s");
    Long createRevision = null;
    while (true) {
      request.acceptsWaitTimeout = true;
      Exchange response = core.transport.send(request, call);
      if (response.status() == 200) {
        return;
      }
      Json timeout = response.document();
      if (!call.mayWait()) {
        throw new WaitTimeoutException(timeout.text("detail"));
      }
      if (createRevision == null && timeout.has("create_revision")) {
        createRevision = timeout.number("create_revision");
      }
      request = requests.get().longPoll(call).query("create_revision", createRevision);
    }
  }
}
