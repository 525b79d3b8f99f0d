package quorate.internal;

import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import quorate.internal.Decision.Phase;

/**
 * Reads a session's events, which report grants and losses for all of its claims.
 *
 * <p>The stream only speeds things up. Without it, waiters repeat their requests, and holders find
 * out about a loss from the next keepalive.
 *
 * <p>We normally ask the member to withdraw the session's queued claims when the connection closes,
 * so that a process that crashes leaves the queue. Such a connection is {@linkplain ParkedStreams
 * parked} rather than closed while a claim is waiting.
 */
final class SessionStream {
  private static final String ON_CLOSE = "Quorate-On-Close";
  private static final long BACKOFF_MAX_MS = 500;
  private static final long SILENCE_MAX_MS = 20_000;
  private static final long POLL_MS = 100;

  private final Core core;
  private final Session session;
  private final Call call;
  private final Consumer<Throwable> reporter;
  private final Request request;
  private final EventReader reader;
  private final ParkedStreams parked = new ParkedStreams(this::hasWaiters, this::onCut);
  private final Backoff backoff = new Backoff(BACKOFF_MAX_MS);
  private final AtomicBoolean isStarted = new AtomicBoolean();
  private volatile boolean isConnected;
  private volatile boolean withdrawsOnClose = true;

  SessionStream(Core core, Session session) {
    this.core = core;
    this.session = session;
    call = Call.until(session.ended);
    reporter = core.background.reporter("Session event stream");
    request = new Request("GET", session.path + "/events");
    reader = new EventReader(core.transport, request, Phase.RESUMING, call, this::onRejected);
    session.ended.listen(parked::closeIfUnneeded);
  }

  /** Starts reading events until the session ends. Calling this again has no effect. */
  void start() {
    if (!isStarted.getAndSet(true)) {
      core.background.execute(() -> core.background.repeat(session.ended, reporter, this::follow));
    }
  }

  boolean isStarted() {
    return isStarted.get();
  }

  /** Returns true if a grant would currently reach us as an event. */
  boolean isConnected() {
    return isConnected;
  }

  /**
   * If no claim is waiting, closes the parked connections. It then also replaces a connection that
   * wouldn't withdraw the next waiter's claim.
   */
  void closeUnneeded() {
    parked.closeIfUnneeded();
    if (!withdrawsOnClose && isConnected && !core.locks.hasLostPlace() && !hasWaiters()) {
      reader.hangUp();
    }
  }

  /** Closes every connection whose closing would withdraw the session's queued claims. */
  void stopWithdrawing() {
    parked.closeAll();
  }

  private void onCut() {
    session.claims.values().forEach(Claim::onStreamCut);
  }

  /** A claim counts from its first request, since it may be queued before we get the response. */
  private boolean hasWaiters() {
    return !session.ended.isFired()
        && session.claims.values().stream().anyMatch(Claim::isUndecided);
  }

  private void follow() {
    // A proxy that keeps cutting streams mustn't send a waiter to the back of the queue forever.
    withdrawsOnClose = !parked.isFull() && !core.locks.hasLostPlace();
    request.headers.remove(ON_CLOSE);
    request.header(ON_CLOSE, withdrawsOnClose ? "withdraw-queued" : null);
    request.parking = withdrawsOnClose ? parked : null;
    // Members send at least two lines within this period.
    long silenceMaxMs = Math.min(2 * session.lifetime().intervalMs, SILENCE_MAX_MS);
    try (reader) {
      for (Json event; (event = reader.next(silenceMaxMs)) != null; ) {
        handle(event);
      }
    } finally {
      isConnected = false;
    }
    awaitReconnect();
  }

  /**
   * Waits for the next confirmed keepalive and then for a random delay, unless a claim is waiting.
   * When a member fails, its clients all reconnect together, and without this wait their stream
   * handshakes would delay their keepalives.
   */
  private void awaitReconnect() {
    Lifetime lifetime = session.lifetime();
    Moment renewedAt = lifetime.renewedAt();
    call.sleep(backoff.nextMs());
    sleepUnlessQueued(() -> lifetime.renewedAt().equals(renewedAt));
    core.transport.reconnects.spread(millis -> {
      long end = Clock.now() + millis;
      sleepUnlessQueued(() -> Clock.now() < end);
    });
  }

  private void sleepUnlessQueued(BooleanSupplier shouldWait) {
    while (shouldWait.getAsBoolean() && !session.hasQueuedClaim()) {
      call.sleep(POLL_MS);
    }
  }

  private void onRejected(Throwable error) {
    if (!session.loseIfNotFound(error)) {
      reporter.accept(error);
    }
  }

  private void handle(Json event) {
    Json data = event.object("data");
    switch (event.text("event")) {
      case "auth-expired" -> {
        // The stream is about to close, and we'll reconnect then.
      }
      case "ended" -> session.onEndedAtCluster();
      case "session" -> {
        isConnected = true;
        session.holdings.updateClaims(data);
      }
      case "granted" -> claimOf(data).ifPresent(claim -> claim.onGranted(data.number("token")));
      case "lost" -> claimOf(data).ifPresent(claim -> onLost(claim, data));
      default -> backoff.reset();
    }
  }

  private static void onLost(Claim claim, Json data) {
    String reason = data.has("reason") ? data.text("reason") : Claim.GONE;
    String detail = data.has("detail") ? ": " + data.text("detail") : "";
    claim.onLost(data.number("create_revision"), reason + detail);
  }

  private Optional<Claim> claimOf(Json data) {
    return Optional.ofNullable(session.claims.get(data.text("id")));
  }
}
