package quorate.internal;

/** What happens after an attempt fails. The test cases are in sdk/tests/decisions.json. */
record Decision(Action action, Routing routing) {
  enum Kind {
    REPEATABLE,
    /** A write whose duplicate could undo another client's write. */
    UNREPEATABLE,
    KEEPALIVE
  }

  /** How far a call or stream has gotten. */
  enum Phase {
    /** It hasn't taken effect, or it's a stream that has never connected. */
    PENDING,
    /** An unanswered attempt may have taken effect, or still might. */
    IN_DOUBT,
    OPEN,
    /** It's a stream that's reconnecting, or that has no caller. */
    RESUMING
  }

  /** The way in which an attempt failed. These are defined in sdk/tests/README.md. */
  enum Result {
    UNAUTHORIZED,
    REJECTED,
    UNTRUSTED,
    THROTTLED,
    UNAVAILABLE,
    BROKEN,
    TIMEOUT,
    SHED,
    CLOSED
  }

  enum Action {
    RETRY,
    /** Retry with a fresh access token. */
    LOG_IN,
    /** Report the error and retry, since there's no caller to throw it to. */
    REPORT,
    RAISE,
    /** Fail with an unknown outcome. */
    GIVE_UP
  }

  enum Routing {
    STAY,
    DETOUR,
    MOVE,
    /** Move, and abort the long polls and streams at the old endpoint. */
    ABANDON
  }

  static Decision of(Kind kind, Phase phase, Result result, boolean hasSession) {
    boolean isKeepalive = kind == Kind.KEEPALIVE;
    boolean hasCaller = !isKeepalive && phase != Phase.OPEN && phase != Phase.RESUMING;
    Action action =
        switch (result) {
          case UNAUTHORIZED -> Action.LOG_IN;
          case REJECTED, UNTRUSTED -> hasCaller ? Action.RAISE : Action.REPORT;
          case THROTTLED, UNAVAILABLE, BROKEN, TIMEOUT, SHED, CLOSED ->
              kind == Kind.UNREPEATABLE && phase == Phase.IN_DOUBT ? Action.GIVE_UP : Action.RETRY;
        };
    Routing routing =
        switch (result) {
          case UNAUTHORIZED, REJECTED, THROTTLED, CLOSED -> Routing.STAY;
          case UNTRUSTED, BROKEN -> Routing.MOVE;
          case UNAVAILABLE -> Routing.ABANDON;
          case TIMEOUT, SHED -> {
            // The member may only be busy. If keepalives are running, we let them find out.
            if (!hasSession || isKeepalive && result == Result.TIMEOUT) {
              yield Routing.ABANDON;
            }
            yield isKeepalive || phase == Phase.OPEN ? Routing.STAY : Routing.DETOUR;
          }
        };
    return new Decision(action, routing);
  }
}
