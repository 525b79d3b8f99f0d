package quorate.internal;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ConnectionState;
import quorate.ProblemException;
import quorate.UnavailableException;
import quorate.internal.Decision.Action;
import quorate.internal.Decision.Result;
import quorate.internal.Decision.Routing;

/** Sends requests with retries and failover. */
final class Transport {
  /** Indicates that an attempt failed, but a retry may succeed. */
  static final class AttemptException extends Exception {
    private static final long serialVersionUID = 1;

    final Action action;
    final long retryAfterMs;

    AttemptException(Route route, Exception cause, Action action, long retryAfterMs) {
      super(route.endpoint() + ": " + cause, cause);
      this.action = action;
      this.retryAfterMs = retryAfterMs;
    }
  }

  static final long ATTEMPT_MS = 3000;
  static final long BACKOFF_MAX_MS = 1000;

  private static final int SHORT_REQUESTS_MAX = 64;
  private static final long ATTEMPT_MAX_MS = 24_000;
  private static final Logger LOG = LoggerFactory.getLogger(Transport.class);

  final Endpoints endpoints;
  final Credentials credentials;
  final Reconnects reconnects;

  private final Connections connections;
  private final Background background;
  private final Semaphore permits = new Semaphore(SHORT_REQUESTS_MAX, true);
  private volatile AttemptException lastFailure;

  Transport(
      Endpoints endpoints,
      Connections connections,
      Credentials credentials,
      Background background) {
    this.endpoints = endpoints;
    this.connections = connections;
    this.credentials = credentials;
    this.background = background;
    reconnects = connections.reconnects;
  }

  /** Rethrows a rejection unless it has the code that the caller handles. */
  static void rethrowUnless(ProblemException refusal, String code) {
    if (!refusal.code().equals(code)) {
      throw refusal;
    }
  }

  /** Sends a request, retrying until it succeeds, it's rejected, or the call ends. */
  Exchange send(Request request, Call call) {
    return Tracing.trace(request, () -> retry(request, call));
  }

  /**
   * Sends a release. This only returns normally once a member has confirmed that what we're
   * releasing is gone.
   */
  void sendRelease(Request request, Call call) {
    request.isRelease = true;
    try {
      send(request, call);
    } catch (ProblemException e) {
      boolean isGone = !e.code().isEmpty() && (e.status() == 404 || e.status() == 412);
      if (!isGone) {
        throw e;
      }
    }
  }

  /**
   * Makes an attempt at the current endpoint. After a 401, it tries once more with a new access
   * token.
   */
  Exchange attempt(Request request, Call call, long timeoutMs) throws AttemptException {
    try {
      return attemptOnce(request, call, timeoutMs);
    } catch (AttemptException e) {
      if (e.action != Action.LOG_IN) {
        throw e;
      }
      return attemptOnce(request, call, timeoutMs);
    }
  }

  /** Makes exactly one attempt, even if the response is a 401. */
  Exchange attemptOnce(Request request, Call call, long timeoutMs) throws AttemptException {
    String token = authorize(request, call, timeoutMs);
    Exchange exchange =
        request.kind == Request.Kind.SHORT
            ? executeWithPermit(request, call, timeoutMs)
            : execute(request, call, timeoutMs);
    if (exchange.status() == 401) {
      credentials.onRefused(token);
      // A token from a local login is only valid on the member that issued it, but a load balancer
      // may route the read elsewhere. After a 401, we therefore retry with a normal login.
      request.logsInLocally = false;
    }
    return requireSuccess(exchange);
  }

  /**
   * Carries out the {@link Decision} for a failed attempt. Returns the failure if the request
   * should be retried, and throws the caller's error otherwise.
   */
  AttemptException settle(
      Request request, Route route, Result result, Exception cause, long retryAfterMs) {
    Decision decision = request.decide(result, endpoints.hasKeepalives());
    var failure = new AttemptException(route, cause, decision.action(), retryAfterMs);
    if (decision.action() == Action.RETRY && result != Result.CLOSED) {
      lastFailure = failure;
    }
    if (decision.routing() != Routing.STAY || result == Result.TIMEOUT || result == Result.SHED) {
      route.endpoint().name.lookUp();
    }
    reroute(request, route, decision.routing(), failure);
    return switch (decision.action()) {
      case RETRY, LOG_IN, REPORT -> failure;
      case RAISE -> throw (RuntimeException) cause;
      case GIVE_UP ->
          throw new UnavailableException(
              request + " may have taken effect: " + failure.getMessage(), true, failure);
    };
  }

  /** Fails over to an endpoint that has just responded. */
  void move(Route from, Endpoint to, String reason) {
    if (endpoints.move(from, to)) {
      LOG.warn("Failing over to {}: {}", to, reason);
      moveWaitingRequests(from);
    }
  }

  private Exchange requireSuccess(Exchange exchange) throws AttemptException {
    Request request = exchange.request;
    Verdict verdict = exchange.verdict();
    Json problem = verdict.problem();
    if (verdict.isSuccess()
        || request.acceptsWaitTimeout && problem.text("code").equals("wait-timeout")) {
      onMemberResponse();
      request.wasUnauthorized = false;
      return exchange;
    }
    if (exchange.isStreaming()) {
      exchange.close();
    }
    if (verdict.isOutcomeUnknown()) {
      request.onUnknownOutcome();
    } else if (verdict.hasProblem() && !problem.isTrue("retryable")) {
      onMemberResponse();
    }
    throw settle(
        request, exchange.route, verdict.failure(), verdict.error(), problem.millis("retry_after"));
  }

  UnavailableException unavailable(Object activity, boolean isOutcomeUnknown) {
    AttemptException failure = lastFailure;
    String reason = failure == null ? "" : "; last error: " + failure.getMessage();
    return new UnavailableException(
        "cluster unavailable: timed out waiting for " + activity + reason,
        isOutcomeUnknown,
        failure);
  }

  private Exchange retry(Request request, Call call) {
    Backoff backoff = new Backoff(BACKOFF_MAX_MS);
    long timeoutMs = reconnects.firstTimeoutMs();
    while (call.remainingMs() > 0) {
      try {
        return attempt(request, call, request.pollMs + timeoutMs);
      } catch (AttemptException e) {
        if (e.getCause() instanceof SocketTimeoutException) {
          timeoutMs = Math.min(2 * timeoutMs, ATTEMPT_MAX_MS);
        }
        awaitRetry(request, call, Math.max(e.retryAfterMs, backoff.nextMs()));
        request.shortenPoll(call);
      }
    }
    throw unavailable(request, request.mayHaveWritten());
  }

  /**
   * Waits before a retry. Under overload we wait longer than the backoff, since the retry may need
   * a new connection.
   */
  private void awaitRetry(Request request, Call call, long backoffMs) {
    long backoffEnd = Clock.now() + backoffMs;
    if (request.isPaced()) {
      var skipBackoff =
          request.skipBackoff == null ? new CompletableFuture<Void>() : request.skipBackoff.get();
      call.await(skipBackoff, Clock.now() + reconnects.retryDelayMs(call));
    }
    call.sleep(backoffEnd - Clock.now());
  }

  /** Adds the access token to a request, and returns the token if there is one. */
  private String authorize(Request request, Call call, long timeoutMs) throws AttemptException {
    call.check();
    if (request.path.equals(Credentials.LOGIN_PATH)) {
      return null;
    }
    try {
      String token = credentials.token(this, request, call, timeoutMs);
      request.header("Authorization", token == null ? null : "Bearer " + token);
      return token;
    } catch (RuntimeException e) {
      call.check();
      throw settle(request, endpoints.current(), Result.REJECTED, e, 0);
    }
  }

  private Exchange executeWithPermit(Request request, Call call, long timeoutMs)
      throws AttemptException {
    try {
      if (!permits.tryAcquire(call.remainingMs(), TimeUnit.MILLISECONDS)) {
        throw unavailable(request, request.mayHaveWritten());
      }
    } catch (InterruptedException e) {
      throw Call.interrupted();
    }
    try {
      call.check();
      return execute(request, call, timeoutMs);
    } finally {
      permits.release();
    }
  }

  private Exchange execute(Request request, Call call, long timeoutMs) throws AttemptException {
    return execute(request, endpoints.choose(request), call, timeoutMs, /* isRepeat= */ false);
  }

  private Exchange execute(
      Request request, Route route, Call call, long timeoutMs, boolean isRepeat)
      throws AttemptException {
    Exchange exchange = new Exchange(connections, endpoints, route, request, call);
    try {
      long sentAt = Clock.now();
      exchange.execute(timeoutMs);
      Verdict verdict = exchange.verdict();
      if (request.isMeasured() && (verdict.isSuccess() || verdict.hasProblem())) {
        reconnects.onResponse(Clock.now() - sentAt);
      }
      return exchange;
    } catch (IOException e) {
      if (Tls.isPlaintext(e) || Tls.isUntrusted(e)) {
        throw settle(request, route, Result.UNTRUSTED, tlsError(route, e), 0);
      }
      if (exchange.mayBeSent()) {
        request.onUnknownOutcome();
      }
      call.check();
      if (exchange.wasClosedWhileIdle() && !isRepeat && request.mayRetry()) {
        // A proxy closed an idle connection, so there's no need to fail over. The other pooled
        // connections are at least as old, so retry on a new one.
        connections.closeIdle();
        return execute(request, route, call, timeoutMs, /* isRepeat= */ true);
      }
      throw settle(request, route, exchange.resultOf(e), e, 0);
    }
  }

  private static IllegalArgumentException tlsError(Route route, IOException cause) {
    URI url = route.endpoint().name.url;
    return new IllegalArgumentException(
        Tls.isPlaintext(cause)
            ? url
                + " doesn't use TLS; if you really want an unencrypted connection, start the"
                + " address with http://"
            : "failed to verify the TLS certificate for " + url + ": " + cause.getMessage(),
        cause);
  }

  private void onMemberResponse() {
    lastFailure = null;
    background.setState(ConnectionState.CONNECTED);
  }

  /** Routes around a failed attempt's endpoint. A failure on a detour only advances the detour. */
  private void reroute(Request request, Route route, Routing routing, AttemptException failure) {
    if (routing == Routing.STAY) {
      return;
    }
    Endpoint next = endpoints.after(route.endpoint());
    if (routing != Routing.DETOUR && endpoints.move(route, next)) {
      LOG.warn("Failing over to {} after an error from {}", next, failure.getMessage());
      background.setState(ConnectionState.SUSPENDED);
    } else if (request.phase != Decision.Phase.OPEN) {
      request.detour = endpoints.detourAfter(route);
    }
    if (routing == Routing.ABANDON) {
      moveWaitingRequests(route);
    }
  }

  /**
   * Aborts the long polls and streams at the client's previous endpoint, along with any detoured
   * streams.
   */
  private void moveWaitingRequests(Route left) {
    if (!left.wasCurrent()) {
      return;
    }
    for (Exchange other : connections.exchanges) {
      boolean isLeftBehind =
          other.route.endpoint() == left.endpoint()
              || other.request.isStream() && !other.route.wasCurrent();
      if (other.request.kind == Request.Kind.WAITING && isLeftBehind) {
        other.move();
      }
    }
  }
}
