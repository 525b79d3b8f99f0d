package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ConnectionState;
import quorate.LockHeldException;
import quorate.ProblemException;
import quorate.UnavailableException;

/**
 * Sends requests with retries and failover, and tells a member's responses apart from a proxy's.
 */
final class Transport {
  /** Indicates that an attempt failed, but a retry may succeed. */
  static final class AttemptException extends Exception {
    private static final long serialVersionUID = 1;

    final long retryAfterMs;

    AttemptException(Exchange exchange, Exception cause, long retryAfterMs) {
      super(exchange.route.endpoint() + ": " + cause, cause);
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
    Exchange exchange = executeWithToken(request, call, timeoutMs);
    if (exchange.status() == 401) {
      exchange = executeWithToken(request, call, timeoutMs);
    }
    return requireSuccess(exchange);
  }

  /** Makes exactly one attempt, even if the response is a 401. */
  Exchange attemptOnce(Request request, Call call, long timeoutMs) throws AttemptException {
    return requireSuccess(executeWithToken(request, call, timeoutMs));
  }

  /** Fails over to an endpoint that has just responded. */
  void move(Route from, Endpoint to, String reason) {
    if (endpoints.move(from, to)) {
      LOG.warn("Failing over to {}: {}", to, reason);
      moveWaitingRequests(from);
    }
  }

  /** Fails over, because a member that sends goaway is either stopping or stale. */
  void onGoaway(Exchange stream) {
    connectionFailure(stream, new IOException("the member asked the client to reconnect (goaway)"));
    stream.move();
    moveWaitingRequests(stream.route);
  }

  private Exchange requireSuccess(Exchange exchange) throws AttemptException {
    Json problem = !isSuccess(exchange) && isProblem(exchange) ? exchange.document() : new Json();
    if (isSuccess(exchange)
        || exchange.request.acceptsWaitTimeout && problem.text("code").equals("wait-timeout")) {
      onMemberResponse();
      return exchange;
    }
    throw problem.has("code") ? memberFailure(exchange, problem) : proxyFailure(exchange);
  }

  private static boolean isSuccess(Exchange exchange) {
    return exchange.status() / 100 == 2 || exchange.status() == 304;
  }

  private static boolean isProblem(Exchange exchange) {
    return exchange.header("Content-Type").orElse("").startsWith("application/problem+json");
  }

  /**
   * Handles a connection that broke or went silent, unless the client closed it itself. A timeout
   * only causes a failover if no keepalives are running to tell us whether the member is healthy.
   */
  AttemptException connectionFailure(Exchange exchange, IOException cause) {
    var failure = new AttemptException(exchange, cause, 0);
    boolean isTimeout = cause instanceof SocketTimeoutException;
    if (exchange.isMoved() || isTimeout && !exchange.request.failsOverAtTimeout) {
      return failure;
    }
    if (isTimeout && endpoints.hasKeepalives()) {
      lastFailure = failure;
      exchange.route.endpoint().name.lookUp();
      if (!exchange.isOpenStream()) {
        exchange.request.detour = endpoints.detourAfter(exchange.route);
      }
    } else {
      failOver(exchange, failure);
      if (isTimeout) {
        moveWaitingRequests(exchange.route);
      }
    }
    return failure;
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
        if (!request.mayRetry()) {
          throw new UnavailableException(
              request + " may have taken effect: " + e.getMessage(), true, e);
        }
        if (e.getCause() instanceof SocketTimeoutException) {
          timeoutMs = Math.min(2 * timeoutMs, ATTEMPT_MAX_MS);
        }
        awaitRetry(request, call, Math.max(e.retryAfterMs, backoff.nextMs()));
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

  private Exchange executeWithToken(Request request, Call call, long timeoutMs)
      throws AttemptException {
    call.check();
    String token =
        request.path.equals(Credentials.LOGIN_PATH)
            ? null
            : credentials.token(this, request, call, timeoutMs);
    if (token != null) {
      request.header("Authorization", "Bearer " + token);
    }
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
    return exchange;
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
      if (request.isMeasured() && (isSuccess(exchange) || isProblem(exchange))) {
        reconnects.onResponse(Clock.now() - sentAt);
      }
      return exchange;
    } catch (IOException e) {
      if (Tls.isPlaintext(e)) {
        throw new IllegalArgumentException(
            route.endpoint().name.url
                + " doesn't use TLS; if you really want an unencrypted connection, start the"
                + " address with http://",
            e);
      }
      if (Tls.isUntrusted(e)) {
        throw new IllegalArgumentException(
            "failed to verify the TLS certificate for "
                + route.endpoint().name.url
                + ": "
                + e.getMessage(),
            e);
      }
      request.isOutcomeUnknown |= exchange.mayBeSent();
      call.check();
      if (exchange.wasClosedWhileIdle() && !isRepeat && request.mayRetry()) {
        // A proxy closed an idle connection, so there's no need to fail over. The other pooled
        // connections are at least as old, so retry on a new one.
        connections.closeIdle();
        return execute(request, route, call, timeoutMs, /* isRepeat= */ true);
      }
      throw connectionFailure(exchange, e);
    }
  }

  /**
   * Handles an error from a member. Returns the failure if it's retryable, and throws otherwise.
   */
  private AttemptException memberFailure(Exchange exchange, Json problem) {
    String detail = problem.text("detail");
    ProblemException refusal =
        problem.text("code").equals("lock-held")
            ? new LockHeldException(detail, problem.object("holder").text("name"))
            : new ProblemException(exchange.status(), problem.text("code"), detail);
    exchange.request.isOutcomeUnknown |= problem.has("outcome");
    if (!problem.isTrue("retryable") && !problem.has("outcome")) {
      onMemberResponse();
      throw refusal;
    }
    var failure = new AttemptException(exchange, refusal, problem.millis("retry_after"));
    lastFailure = failure;
    // A member that's enforcing a rate limit or a quota is healthy.
    if (exchange.status() >= 500) {
      failOver(exchange, failure);
    }
    if (exchange.status() == 503 || exchange.status() == 504) {
      moveWaitingRequests(exchange.route);
    }
    return failure;
  }

  /** Handles an error from a proxy. Returns the failure if it's retryable, and throws otherwise. */
  private AttemptException proxyFailure(Exchange exchange) {
    int status = exchange.status();
    var refusal =
        new ProblemException(status, "", "%.200s".formatted(new String(exchange.body(), UTF_8)));
    if (status / 100 == 4 && status != 408 && status != 429) {
      throw refusal;
    }
    exchange.request.isOutcomeUnknown = true;
    var failure = new AttemptException(exchange, refusal, 0);
    failOver(exchange, failure);
    return failure;
  }

  private void onMemberResponse() {
    lastFailure = null;
    background.setState(ConnectionState.CONNECTED);
  }

  /**
   * Moves away from the failed attempt's endpoint, whether that's the current endpoint or a detour.
   */
  private void failOver(Exchange exchange, AttemptException failure) {
    lastFailure = failure;
    Route route = exchange.route;
    route.endpoint().name.lookUp();
    Endpoint next = endpoints.after(route.endpoint());
    if (endpoints.move(route, next)) {
      LOG.warn("Failing over to {} after an error from {}", next, failure.getMessage());
      background.setState(ConnectionState.SUSPENDED);
    } else if (!exchange.isOpenStream()) {
      exchange.request.detour = endpoints.detourAfter(route);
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
