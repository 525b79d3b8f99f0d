package quorate.internal;

import java.io.IOException;
import java.util.Optional;
import quorate.ProblemException;

/** Follows the events of a session: its heartbeats, and the grants and losses of all its claims. */
final class SessionStream implements Runnable {
  private static final long BACKOFF_MAX_MS = 500;

  private final Core core;
  private final Session session;
  private final Lifetime lifetime;
  private final Call call;
  private final Backoff backoff = new Backoff(BACKOFF_MAX_MS);

  SessionStream(Core core, Session session, Lifetime lifetime) {
    this.core = core;
    this.session = session;
    this.lifetime = lifetime;
    this.call = Call.until(session.ended);
  }

  @Override
  public void run() {
    core.background.repeat(
        session.ended, core.background.reporter("The session's stream"), this::follow);
  }

  private void follow() {
    // A failover must not abort this stream, since that would start the disconnect grace.
    Request request =
        new Request("GET", session.path + "/events")
            .header("Accept", Exchange.STREAM_TYPE)
            .kind(Request.Kind.URGENT);
    long previousHeartbeat = lifetime.lastHeartbeat();
    // From now on, a member may open the stream and see it break.
    lifetime.setLastHeartbeat(Math.min(previousHeartbeat, Clock.now()));
    try (Exchange stream = core.transport.attempt(request, call, lifetime.silenceMaxMs())) {
      read(stream);
    } catch (Transport.AttemptException | ProblemException e) {
      if (!request.isOutcomeUnknown) {
        lifetime.setLastHeartbeat(previousHeartbeat);
      }
      if (e instanceof ProblemException problem && !session.loseIfNotFound(problem)) {
        throw problem;
      }
    }
    // The grace may have begun some time ago.
    session.renew();
    call.sleep(backoff.nextMs());
  }

  private void read(Exchange stream) {
    try {
      // After a pause of the process, a line may be too old to count.
      for (String line = stream.readLine();
          line != null && session.isAlive();
          line = stream.readLine()) {
        lifetime.onLine();
        handle(Json.parse(line));
      }
    } catch (IOException e) {
      call.check();
      core.transport.connectionFailure(stream, e);
    }
  }

  private void handle(Json event) {
    Json data = event.object("data");
    switch (event.text("event")) {
      case "goaway", "auth-expired" -> lifetime.setLastHeartbeat(Clock.NEVER);
      case "ended" -> session.lose("the session has ended at the cluster");
      case "session" -> session.reconciler.compareClaims(data);
      // A grant without a claim is usually just late, so it gets no request of its own.
      case "granted" ->
          claimOf(data)
              .ifPresentOrElse(
                  claim -> claim.onGranted(data.number("token")), session.reconciler::runSoon);
      case "lost" -> claimOf(data).ifPresent(claim -> onLost(claim, data));
      case "revoke-requested" ->
          claimOf(data).ifPresent(claim -> claim.onReleaseRequested(data.text("reason")));
      default -> backoff.reset();
    }
  }

  private static void onLost(Claim claim, Json data) {
    String reason = data.text("reason") + (data.has("detail") ? ": " + data.text("detail") : "");
    if (data.has("token")) {
      claim.onHolderGone(data.number("token"), reason);
    } else {
      claim.onGone(0, reason);
    }
  }

  private Optional<Claim> claimOf(Json data) {
    return Optional.ofNullable(session.claims().get(Resource.parse(data.text("resource"))));
  }
}
