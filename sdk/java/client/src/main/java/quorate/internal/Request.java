package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Map;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** A request, and what is known about its attempts. One thread uses it at a time. */
final class Request {
  /** How the transport treats a request. */
  enum Kind {
    /** It counts towards the limit of concurrent requests. */
    SHORT,
    /** A session depends on it, so it waits for no other request. */
    URGENT,
    /** A long poll or a stream, which moves along in a failover. */
    WAITING
  }

  /** Short, because a load balancer can hide a paused member. */
  static final long POLL_MAX_MS = 5000;

  static final String IDEMPOTENCY_KEY = "Idempotency-Key";

  final String method;
  final Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
  String path;
  byte[] body;
  Kind kind = Kind.SHORT;
  long pollMs;

  boolean failsOverAtTimeout = true;

  /** The endpoint of all attempts, or null if {@link Endpoints} chooses. */
  Endpoint endpoint;

  /** Where the next attempt goes, after a failure that has not moved the client. */
  Route detour;

  boolean isRelease;
  boolean isKeepalive;

  /** A duplicate could undo another client's write, so no attempt follows an unknown outcome. */
  boolean isAtMostOnce;

  /** Whether the problem {@code wait-timeout} is an ordinary response. */
  boolean acceptsWaitTimeout;

  /** For the opening of a session: gives a future that ends the next delay of a retry early. */
  Supplier<CompletableFuture<Void>> skipBackoff;

  /** A read that must need neither a quorum nor another member than {@link #endpoint}. */
  boolean isHedged;

  /** Whether the next attempt of a hedged read lets its member check the password alone. */
  boolean logsInLocally;

  /** Whether an attempt without a response may have had an effect, or may still have one. */
  boolean isOutcomeUnknown;

  Request(String method, String path) {
    this.method = method;
    this.path = path;
    if (method.equals("POST")) {
      idempotent();
    }
  }

  /** Gives all attempts one key, so that the members apply only the first. */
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

  /** Makes this the request for an event stream. */
  Request stream() {
    return header("Accept", Exchange.STREAM_TYPE).kind(Kind.WAITING);
  }

  boolean isWrite() {
    return !method.equals("GET") && !method.equals("HEAD");
  }

  boolean mayHaveWritten() {
    return isWrite() && isOutcomeUnknown;
  }

  boolean mayRetry() {
    return !(isAtMostOnce && isOutcomeUnknown);
  }

  boolean isStream() {
    return Exchange.STREAM_TYPE.equals(headers.get("Accept"));
  }

  /**
   * Returns whether an overload delays retries. A late keepalive or login would lose locks, and a
   * late release would block others.
   */
  boolean isPaced() {
    return skipBackoff != null || kind != Kind.URGENT && !isRelease;
  }

  /** Returns whether the duration of an attempt counts as the members' response time. */
  boolean isMeasured() {
    return pollMs == 0 && !isStream() && !isKeepalive;
  }

  /** Makes this a long poll, with {@code wait} in the query. */
  Request longPoll(Call call) {
    return query("wait", beginPoll(call));
  }

  /** Makes this a long poll, with {@code wait} in the body. */
  Request longPoll(Call call, Json fields) {
    return body(fields.put("wait", beginPoll(call)));
  }

  private String beginPoll(Call call) {
    kind = Kind.WAITING;
    pollMs = Math.max(0, Math.min(POLL_MAX_MS, call.waitEnd() - Clock.now()));
    return pollMs + "ms";
  }

  @Override
  public String toString() {
    return method + " " + path;
  }
}
