package quorate.internal;

import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import quorate.UnavailableException;

/** The access token. One thread fetches a new one for all. */
final class Credentials {
  static final String LOGIN_PATH = "/v3/auth/authenticate";

  /** Gives a token, or null for none. */
  interface Source {
    String fetch(Transport transport, Call call);
  }

  private final Source source;
  private final ReentrantLock fetching = new ReentrantLock();
  private volatile String token;
  private volatile boolean isStale = true;

  Credentials(Source source) {
    this.source = source;
  }

  static Source supplied(Supplier<String> tokens) {
    return (transport, call) -> {
      String token = tokens.get();
      Arguments.require(token != null && !token.isBlank(), "the access token is empty");
      return token;
    };
  }

  static Source fromEnvironment() {
    String token = System.getenv("QUORATE_TOKEN");
    Arguments.require(
        token == null || !token.isBlank(),
        "QUORATE_TOKEN is empty: set it to an access token, or unset it");
    return (transport, call) -> token;
  }

  static Source login(String user, String password) {
    Map<String, String> body = Map.of("name", user, "password", password);
    return (transport, call) -> {
      Request request = new Request("POST", LOGIN_PATH).kind(Request.Kind.URGENT).body(body);
      return transport.send(request, call).document().text("token");
    };
  }

  String token(Transport transport, Call call) {
    if (isStale) {
      fetch(transport, call);
    }
    return token;
  }

  void onRefused(String refused) {
    if (Objects.equals(refused, token)) {
      isStale = true;
    }
  }

  private void fetch(Transport transport, Call call) {
    try {
      if (!fetching.tryLock(call.remainingMs(), TimeUnit.MILLISECONDS)) {
        throw new UnavailableException("no access token in time", false, null);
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
