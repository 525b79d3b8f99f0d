package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Map;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import quorate.internal.Decision.Phase;
import quorate.internal.Decision.Result;

/** A request and the state of its attempts. Only one thread may use it at a time. */
final class Request {
  /** Determines how the transport handles a request. */
  enum Kind {
    /** Counts toward the limit on concurrent requests. */
    SHORT,
    /** Never waits behind other requests, because a session depends on it. */
    URGENT,
    /** A long poll or a stream, which is moved when the client fails over. */
    WAITING
  }

  /** We keep polls short because a load balancer can hide the fact that a member is paused. */
  static final long POLL_MAX_MS = 5000;

  static final String IDEMPOTENCY_KEY = "Idempotency-Key";

  final String method;
  final Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
  String path;
  byte[] body;
  Kind kind = Kind.SHORT;
  long pollMs;

  boolean failsOverAtTimeout = true;

  /** The endpoint that all attempts must use, or null to let {@link Endpoints} choose. */
  Endpoint endpoint;

  /** Where to send the next attempt after a failure that didn't cause a failover. */
  Route detour;

  boolean isRelease;

  Decision.Kind retries = Decision.Kind.REPEATABLE;

  /** Whether to treat a {@code wait-timeout} problem as a normal response. */
  boolean acceptsWaitTimeout;

  /**
   * Supplies a future that cuts the next retry delay short. This is only set when opening a
   * session.
   */
  Supplier<CompletableFuture<Void>> skipBackoff;

  /**
   * Whether this is a read that must not depend on a quorum or on any member other than {@link
   * #endpoint}.
   */
  boolean isHedged;

  /**
   * Whether the next attempt at a hedged read should ask the member to verify the password locally.
   */
  boolean logsInLocally;

  /** Where to park a stream that mustn't be closed while a claim is waiting, or null. */
  ParkedStreams parking;

  /**
   * If this is set, it aborts an attempt in place of the call's stop signal, which then only
   * prevents further attempts.
   */
  Signal abortSignal;

  Phase phase = Phase.PENDING;

  /** Whether the previous attempt got a 401. */
  boolean wasUnauthorized;

  /** The path without {@code wait}, or null unless this is a long poll with it in the query. */
  private String pollPath;

  Request(String method, String path) {
    this.method = method;
    this.path = path;
    if (method.equals("POST")) {
      idempotent();
    }
  }

  /** Adds an idempotency key. All attempts share the key, so the members only apply the first. */
  Request idempotent() {
    return header(IDEMPOTENCY_KEY, UUID.randomUUID().toString());
  }

  /** Sets a header, unless the value is null. */
  Request header(String name, String value) {
    if (value != null) {
      headers.put(name, value);
    }
    return this;
  }

  /** Adds a query parameter, unless the value is null. */
  Request query(String name, Object value) {
    if (value != null) {
      path += (path.contains("?") ? "&" : "?") + name + "=" + Resource.encode(value.toString());
    }
    return this;
  }

  Request body(Object value) {
    if (value instanceof byte[] bytes) {
      body = bytes;
      header("Content-Type", "application/octet-stream");
    } else if (value instanceof String text) {
      body = text.getBytes(UTF_8);
      header("Content-Type", "text/plain; charset=utf-8");
    } else if (value != null) {
      body = Json.encode(value);
      header("Content-Type", "application/json");
    }
    return this;
  }

  Request kind(Kind kind) {
    this.kind = kind;
    return this;
  }

  Request stream() {
    return header("Accept", Exchange.STREAM_TYPE)
        .header("Quorate-Heartbeat", "10s")
        .kind(Kind.WAITING);
  }

  boolean isWrite() {
    return !method.equals("GET") && !method.equals("HEAD");
  }

  boolean isAtMostOnce() {
    return retries == Decision.Kind.UNREPEATABLE;
  }

  boolean mayHaveWritten() {
    return isWrite() && phase == Phase.IN_DOUBT;
  }

  boolean mayRetry() {
    return !(isAtMostOnce() && phase == Phase.IN_DOUBT);
  }

  void onUnknownOutcome() {
    if (phase == Phase.PENDING) {
      phase = Phase.IN_DOUBT;
    }
  }

  /** Decides what follows a failed attempt. A second 401 in a row counts as a rejection. */
  Decision decide(Result result, boolean hasSession) {
    boolean isRepeat = wasUnauthorized && result == Result.UNAUTHORIZED;
    wasUnauthorized = result == Result.UNAUTHORIZED;
    return Decision.of(retries, phase, isRepeat ? Result.REJECTED : result, hasSession);
  }

  boolean isStream() {
    return Exchange.STREAM_TYPE.equals(headers.get("Accept"));
  }

  /**
   * Returns whether overload should delay this request's retries. A late keepalive or login would
   * cost us our locks, and a late release would block other clients.
   */
  boolean isPaced() {
    return skipBackoff != null || kind != Kind.URGENT && !isRelease;
  }

  /** Returns whether the duration of an attempt counts as the member's response time. */
  boolean isMeasured() {
    return pollMs == 0 && !isStream() && retries != Decision.Kind.KEEPALIVE;
  }

  /** Makes this a long poll, with {@code wait} in the query string. */
  Request longPoll(Call call) {
    pollPath = path;
    return query("wait", beginPoll(call));
  }

  /**
   * Keeps a retried long poll from outlasting the call's wait. We leave a {@code wait} in the body
   * alone, since it's covered by the idempotency key.
   */
  void shortenPoll(Call call) {
    if (pollPath != null) {
      path = pollPath;
      longPoll(call);
    }
  }

  /** Makes this a long poll, with {@code wait} in the body. */
  Request longPoll(Call call, Json fields) {
    return body(fields.put("wait", beginPoll(call)));
  }

  private String beginPoll(Call call) {
    kind = Kind.WAITING;
    pollMs = Math.clamp(call.waitEnd() - Clock.now(), 0, POLL_MAX_MS);
    return pollMs + "ms";
  }

  @Override
  public String toString() {
    return method + " " + path;
  }
}
