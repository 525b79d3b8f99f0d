package quorate.internal;

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLContext;
import quorate.ClosedException;

/** What all recipes of a client share, and the order of its shutdown. */
final class Core {
  /** The options that matter after the client is built. The grace is null for none. */
  record Options(String name, Duration ttl, Duration disconnectGrace, Duration timeout) {
    Json sessionBody() {
      Duration grace =
          disconnectGrace == null || disconnectGrace.compareTo(ttl) < 0 ? disconnectGrace : ttl;
      return new Json()
          .put("name", name)
          .put("ttl", Clock.format(ttl))
          .put("disconnect_grace", Clock.format(grace));
    }
  }

  /** Long enough for an attempt at a second member. */
  private static final long DELETE_SESSIONS_MS = 5000;

  /** Fires when the drain begins. */
  final Signal closing = new Signal();

  /** Fires when the client can no longer be used. */
  final Signal closed = new Signal();

  final Options options;
  final Background background;
  final Transport transport;
  final Sessions sessions = new Sessions(this);
  final Locks locks = new Locks(this);
  final Set<DefaultWorker> workers = ConcurrentHashMap.newKeySet();

  /** The worker whose handler runs in this thread. */
  final ThreadLocal<DefaultWorker> currentWorker = new ThreadLocal<>();

  private final Set<CompletableFuture<?>> otherWork = ConcurrentHashMap.newKeySet();

  Core(
      Options options,
      Endpoints endpoints,
      SSLContext tls,
      Credentials credentials,
      Background background) {
    this.options = options;
    this.background = background;
    var connections = new Connections(tls, background, closed);
    transport = new Transport(endpoints, connections, credentials, background);
    if (endpoints.isInOrder) {
      var failback = new Failback(endpoints, connections, Call.until(closing));
      background.execute(
          () -> background.repeat(closing, background.reporter("A failback"), failback));
    }
  }

  /** Begins a call with the client's timeout. A drain lets it finish. */
  Call call() {
    return call(closed);
  }

  Call call(Signal stop) {
    return Call.within(options.timeout.toMillis(), stop);
  }

  /**
   * Begins one long poll of a background loop. It has a deadline, so that the loop reports an
   * outage.
   */
  Call poll(Signal stop) {
    return Call.within(Request.POLL_MAX_MS + options.timeout.toMillis(), stop);
  }

  /**
   * Begins a call that waits for other clients. A drain ends it, unless it is part of the work that
   * drains.
   */
  Call waitingCall(Duration maxWait) {
    boolean mayFinish = closing.isFired() || currentWorker.get() != null || locks.isCallerAHolder();
    Call call = Call.waiting(maxWait, mayFinish ? closed : closing);
    call.check();
    return call;
  }

  /** Returns the stop signal for new background work. */
  Signal newIntake() {
    if (closing.isFired()) {
      throw new ClosedException();
    }
    return closing.child();
  }

  /** Makes a call of one request. */
  Json send(Request request) {
    return transport.send(request, call()).document();
  }

  void includeInDrain(CompletableFuture<?> work) {
    // Before the check, so that a drain which begins now cannot miss the work.
    otherWork.add(work);
    work.whenComplete((result, error) -> otherWork.remove(work));
    if (closing.isFired() && currentWorker.get() == null) {
      otherWork.remove(work);
      throw new ClosedException();
    }
  }

  void close(Duration drain) {
    if (currentWorker.get() != null) {
      throw new IllegalStateException(
          "a handler cannot close its client: it would wait for itself");
    }
    long drainEnd = Clock.after(drain);
    closing.fire();
    workers.forEach(worker -> worker.stop(drainEnd));
    otherWork.forEach(work -> Call.awaitCleanup(work, drainEnd));
    locks.awaitOtherThreads(drainEnd);
    // An interrupt cuts the drain short. Other clients should still not wait for the TTL.
    boolean wasInterrupted = Thread.interrupted();
    Call.awaitCleanup(sessions.close(), Clock.now() + DELETE_SESSIONS_MS);
    closed.fire();
    if (wasInterrupted) {
      Thread.currentThread().interrupt();
    }
  }
}
