package quorate.internal;

import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import quorate.ProblemException;
import quorate.UnavailableException;

/** Manages the access token. One thread refreshes it on behalf of all the others. */
final class Credentials {
  static final String LOGIN_PATH = "/v3/auth/authenticate";

  /** Supplies an access token, or null if there is none. */
  interface Source {
    String fetch(Transport transport, Call call);
  }

  private record Login(String user, String password) implements Source {
    @Override
    public String fetch(Transport transport, Call call) {
      try {
        return transport.send(request(), call).document().text("token");
      } catch (ProblemException e) {
        return placeholderIfAuthIsOff(e);
      }
    }

    Request request() {
      return new Request("POST", LOGIN_PATH)
          .kind(Request.Kind.URGENT)
          .body(Map.of("name", user, "password", password));
    }

    @Override
    public String toString() {
      return "Login[user=" + user + "]";
    }
  }

  /**
   * Members ignore this token until authentication is enabled. After that, they return a 401, which
   * makes us log in.
   */
  private static final String PLACEHOLDER_TOKEN = "anonymous";

  private static final Source NONE = (transport, call) -> null;

  private final Source source;
  private final ReentrantLock fetching = new ReentrantLock();
  private volatile String token;
  private volatile boolean isStale = true;

  Credentials(Source source) {
    this.source = source;
  }

  static Source supplied(Supplier<String> tokens) {
    return (transport, call) -> Tokens.clean(tokens.get(), "the access token");
  }

  static Source fromEnvironment(Map<String, String> environment) {
    String value = environment.get("QUORATE_TOKEN");
    if (value == null) {
      return NONE;
    }
    String token = Tokens.clean(value, "QUORATE_TOKEN");
    return (transport, call) -> token;
  }

  static Source login(String user, String password) {
    return new Login(user, password.replaceFirst("[\\r\\n]+\\z", ""));
  }

  boolean isPresent() {
    return source != NONE;
  }

  boolean isToken() {
    return source != NONE && !(source instanceof Login);
  }

  String token(Transport transport, Request request, Call call, long timeoutMs)
      throws Transport.AttemptException {
    if (request.isHedged && source instanceof Login login) {
      try {
        return tokenOfHedge(login.request(), transport, request, call, timeoutMs);
      } catch (ProblemException e) {
        return placeholderIfAuthIsOff(e);
      }
    }
    if (isStale) {
      try {
        fetch(transport, call);
      } catch (UnavailableException e) {
        // The caller needs to know the outcome of its own request, not of the login.
        throw new UnavailableException(e.getMessage(), request.mayHaveWritten(), e);
      }
    }
    return token;
  }

  void onRefused(String refused) {
    if (Objects.equals(refused, token)) {
      isStale = true;
    }
  }

  private static String placeholderIfAuthIsOff(ProblemException refusal) {
    if (refusal.detail().contains("authentication is not enabled")) {
      return PLACEHOLDER_TOKEN;
    }
    throw refusal;
  }

  /**
   * Gets a token for a hedged read, without retrying a login that fails. This bypasses the lock,
   * which may be held by a login that's stuck on an unresponsive member.
   */
  private String tokenOfHedge(
      Request login, Transport transport, Request read, Call call, long timeoutMs)
      throws Transport.AttemptException {
    login.endpoint = read.endpoint;
    if (read.logsInLocally) {
      // A token from a local login is read-only and only valid on that member, so we don't share it
      // with other requests.
      login.header("Grpc-Metadata-Quorate-Local-Login", "true");
      return transport.attempt(login, call, timeoutMs).document().text("token");
    }
    read.logsInLocally = true;
    if (isStale) {
      token = transport.attempt(login, call, timeoutMs).document().text("token");
      isStale = false;
    }
    return token;
  }

  private void fetch(Transport transport, Call call) {
    try {
      if (!fetching.tryLock(call.remainingMs(), TimeUnit.MILLISECONDS)) {
        throw new UnavailableException("timed out waiting for an access token", false, null);
      }
    } catch (InterruptedException e) {
      throw Call.interrupted();
    }
    try {
      if (isStale) {
        token = source.fetch(transport, call);
        isStale = false;
      }
    } finally {
      fetching.unlock();
    }
  }
}
