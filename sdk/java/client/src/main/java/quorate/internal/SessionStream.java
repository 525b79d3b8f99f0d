package quorate.internal;

import java.io.IOException;
import java.util.Optional;
import quorate.ProblemException;

/**
 * Follows the events of a session: the grants and losses of all its claims.
 *
 * <p>The stream's end starts the disconnect grace, if the session has one. So neither a failover
 * nor a missed deadline aborts such a stream.
 */
final class SessionStream implements Runnable {
  private static final long BACKOFF_MAX_MS = 500;

  private final Core core;
  private final Session session;
  private final Lifetime lifetime;
  private final Call call;
  private final Request.Kind kind;
  private final Backoff backoff = new Backoff(BACKOFF_MAX_MS);

  SessionStream(Core core, Session session, Lifetime lifetime) {
    this.core = core;
    this.session = session;
    this.lifetime = lifetime;
    boolean hasGrace = core.options.disconnectGrace() != null;
    this.call = Call.until(hasGrace ? session.vacated : session.ended);
    this.kind = hasGrace ? Request.Kind.URGENT : Request.Kind.WAITING;
  }

  @Override
  public void run() {
    core.background.repeat(
        session.ended, core.background.reporter("The session's stream"), this::follow);
  }

  private void follow() {
    Request request =
        new Request("GET", session.path + "/events")
            .header("Accept", Exchange.STREAM_TYPE)
            .kind(kind);
    try (Exchange stream = core.transport.attempt(request, call, lifetime.silenceMaxMs())) {
      read(stream);
    } catch (Transport.AttemptException | ProblemException e) {
      if (e instanceof ProblemException problem && !session.loseIfNotFound(problem)) {
        throw problem;
      }
    }
    call.sleep(backoff.nextMs());
    core.transport.reconnects.await(call, this::isUrgent);
  }

  /** Without a stream, a disconnect grace runs, and a waiter misses its grant. */
  private boolean isUrgent() {
    return kind == Request.Kind.URGENT
        || session.claims().values().stream().anyMatch(claim -> claim.token() == 0);
  }

  private void read(Exchange stream) {
    try {
      for (String line = stream.readLine(); line != null; line = stream.readLine()) {
        if (session.isAlive()) {
          handle(stream, Json.parse(line));
        }
      }
    } catch (IOException e) {
      call.check();
      core.transport.connectionFailure(stream, e);
    }
  }

  private void handle(Exchange stream, Json event) {
    Json data = event.object("data");
    switch (event.text("event")) {
      case "goaway" -> core.transport.onGoaway(stream);
      case "auth-expired" -> {
        // The stream ends next, and then reconnects.
      }
      case "ended" -> session.onEndedAtCluster();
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
