package quorate.internal;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import quorate.Group;
import quorate.Subscription;

/**
 * Implements a group. Each client that joins uses a private session, and leaves the group when that
 * session ends. Removal by an operator also ends the session, which is how the client knows to
 * rejoin.
 */
record DefaultGroup(Core core, Resource resource) implements Group {
  @Override
  public Membership join(String value) {
    Map<String, ?> body = Map.of("value", value, "ends_session", true);
    Signal leaving = core.newStopSignal();
    Session first;
    try {
      first = enter(body, core.call());
    } catch (RuntimeException e) {
      leaving.fire();
      throw e;
    }
    CompletableFuture<Void> left =
        core.background.start(() -> {
          stay(first, leaving);
          core.background.repeat(
              leaving,
              core.background.reporter("Joining " + resource),
              () -> stay(enter(body, Call.until(leaving)), leaving));
        });
    return () -> {
      leaving.fire();
      Call.awaitQuietly(left, Clock.now() + Call.RELEASE_WAIT_MS);
    };
  }

  @Override
  public List<Member> members() {
    Json group = core.send(new Request("GET", resource.path()));
    return group.objects("members").stream().map(GroupDecoder::memberOf).toList();
  }

  @Override
  public Subscription<List<Member>> observe() {
    Request request =
        new Request("GET", resource.path() + "/events").header("Quorate-Members", "changes");
    return new EventStream<>(core, request, new GroupDecoder());
  }

  private Session enter(Map<String, ?> body, Call call) {
    while (true) {
      Session session = core.sessions.openPrivate(call);
      Request request = new Request("PUT", resource.path() + "/members/" + session.id).body(body);
      try {
        if (session.send(request, call).isPresent()) {
          return session;
        }
      } catch (RuntimeException e) {
        session.end("failed to join the group");
        throw e;
      }
    }
  }

  /**
   * Blocks until the session is gone, either because it was lost or because the client left the
   * group.
   */
  private static void stay(Session session, Signal leaving) {
    Runnable removeListener = leaving.listen(() -> session.end("the client left the group"));
    session.deleted.join();
    removeListener.run();
  }
}
