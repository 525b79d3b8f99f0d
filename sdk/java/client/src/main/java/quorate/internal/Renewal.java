package quorate.internal;

import java.util.List;
import java.util.NavigableMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentSkipListMap;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ConnectionState;

/**
 * Renews a session once, using hedged keepalives.
 *
 * <p>An attempt doesn't time out before the session's deadline. A timeout would close the
 * connection, and the handshakes from many clients would make a slow member even slower.
 */
final class Renewal implements Runnable {
  private record Attempt(int number, Endpoint endpoint) {}

  private static final int OPEN_ATTEMPTS_MAX = 3;
  private static final long BACKOFF_MAX_MS = 500;
  private static final Logger LOG = LoggerFactory.getLogger(Renewal.class);

  private final Core core;
  private final Endpoints endpoints;
  private final Session session;
  private final Lifetime lifetime;
  private final Call call;
  private final long hedgeDelayMs;

  /** Completes on the first confirmation, or when the session ends. */
  private final CompletableFuture<Void> finished = new CompletableFuture<>();

  /** The endpoint of each attempt that's in flight, by attempt number. */
  private final NavigableMap<Integer, Endpoint> open = new ConcurrentSkipListMap<>();

  private int attempts;

  Renewal(Core core, Session session, Lifetime lifetime) {
    this.core = core;
    this.session = session;
    this.lifetime = lifetime;
    endpoints = core.transport.endpoints;
    call = Call.until(session.ended);
    hedgeDelayMs = lifetime.untilDeadlineMs() / OPEN_ATTEMPTS_MAX;
  }

  /** Sends keepalives and returns as soon as one is confirmed. The other attempts keep running. */
  @Override
  public void run() {
    finished.thenRun(session.ended.listen(() -> finished.complete(null)));
    for (int count = 0; count < OPEN_ATTEMPTS_MAX && isPending(); count++) {
      if (count > 0) {
        endpoints.current().endpoint().name.lookUp();
        core.background.setState(ConnectionState.SUSPENDED);
      }
      core.background.execute(this::sendUntilConfirmed);
      Call.awaitQuietly(finished, Clock.now() + hedgeDelayMs);
    }
    finished.join();
  }

  private boolean isPending() {
    return !finished.isDone() && session.isAlive();
  }

  private void sendUntilConfirmed() {
    Backoff backoff = new Backoff(BACKOFF_MAX_MS);
    Request request = session.keepalive();
    request.failsOverAtTimeout = false;
    while (isPending()) {
      Attempt attempt = beginAttempt();
      try {
        Exchange response = send(request, attempt);
        if (!finished.complete(null)) {
          return;
        }
        core.background.execute(() -> session.holdings.onKeepalive(response.document()));
        if (hasOvertaken(attempt, endpoints.current())) {
          // After an election, all healthy members answer at about the same time, so give the
          // current one a little longer before switching.
          call.sleep(hedgeDelayMs / 2);
          moveIfOvertaken(attempt);
        }
        // If we ended the detour any earlier, requests would go back to a member that's still
        // unresponsive.
        endpoints.endDetour();
      } catch (Transport.AttemptException e) {
        switch (e.action) {
          case LOG_IN -> moveIfOvertaken(attempt); // We need a responsive member to log in.
          case REPORT -> report(e.getCause());
          default -> LOG.debug("Keepalive for session {} failed", session.id, e);
        }
      } catch (RuntimeException e) {
        report(e);
      }
      Call.awaitQuietly(finished, Clock.now() + backoff.nextMs());
    }
  }

  private void report(Throwable error) {
    if (!session.loseIfNotFound(error) && session.isAlive()) {
      core.background.reporter("Keepalive").accept(error);
    }
  }

  /**
   * Starts an attempt at an endpoint that doesn't have one in flight. We prefer the current
   * endpoint, and otherwise rotate through the others.
   */
  private synchronized Attempt beginAttempt() {
    int number = attempts++;
    List<Endpoint> all = endpoints.inFailoverOrder();
    Endpoint choice = all.get(0);
    for (int i = 0; i < all.size() && open.containsValue(choice); i++) {
      choice = all.get((number + i) % all.size());
    }
    open.put(number, choice);
    return new Attempt(number, choice);
  }

  private Exchange send(Request request, Attempt attempt) throws Transport.AttemptException {
    // Each attempt needs its own key, since it extends the deadline from the time that it was sent.
    request.idempotent();
    request.endpoint = attempt.endpoint;
    try {
      long timeoutMs = Math.max(1, lifetime.untilDeadlineMs());
      Moment sent = Moment.now();
      Exchange response = core.transport.attemptOnce(request, call, timeoutMs);
      lifetime.confirm(sent);
      return response;
    } finally {
      open.remove(attempt.number);
    }
  }

  private void moveIfOvertaken(Attempt faster) {
    Route current = endpoints.current();
    if (hasOvertaken(faster, current)) {
      core.transport.move(current, faster.endpoint, "another endpoint answered a keepalive faster");
    }
  }

  /** Returns whether an earlier attempt is still in flight at the route's endpoint. */
  private boolean hasOvertaken(Attempt attempt, Route route) {
    return open.headMap(attempt.number).containsValue(route.endpoint());
  }
}
