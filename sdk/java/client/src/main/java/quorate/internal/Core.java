package quorate.internal;

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLContext;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ClosedException;

/** What all recipes of a client share, and the order of its shutdown. */
final class Core {
  /** The options that matter after the client is built. */
  record Options(String name, Duration ttl, Duration timeout) {
    Json sessionBody() {
      return new Json().put("name", name).put("ttl", Clock.format(ttl));
    }
  }

  /** Long enough for an attempt at a second member. */
  private static final long DELETE_SESSIONS_MS = 5000;

  private static final Logger LOG = LoggerFactory.getLogger(Core.class);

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

  /** Begins a call that waits for other clients. A drain ends it, unless a handler makes it. */
  Call waitingCall(Duration maxWait) {
    Call call = Call.waiting(maxWait, currentWorker.get() == null ? closing : closed);
    call.check();
    return call;
  }

  /** Returns the stop signal for new background work. */
  Signal newStopSignal() {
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
    if (closed.isFired()) {
      // Spring closes twice, and holders that have outlasted one drain get no second one.
      return;
    }
    closing.fire();
    // Waiters get time to withdraw even without a drain. A holder can keep the session from being
    // deleted, and their claims would then block others until it expires.
    long withdrawalEnd = Math.max(drainEnd, Clock.now() + Call.RELEASE_WAIT_MS);
    awaitWorkers(drainEnd);
    locks.acquisitions.forEach(acquisition -> Call.awaitQuietly(acquisition, withdrawalEnd));
    otherWork.forEach(work -> Call.awaitQuietly(work, drainEnd));
    locks.handedOut.forEach(claim -> Call.awaitQuietly(claim.vacated, drainEnd));
    // An interrupt cuts the drain short. Other clients should still not wait for the TTL.
    boolean wasInterrupted = Thread.interrupted();
    sessions.close();
    workers.forEach(worker -> worker.cancelled.fire());
    // The session can be deleted once the cancelled handlers have returned. Waiting for them is
    // pointless if the program still has a handle, which keeps the session anyway.
    if (locks.handedOut.stream().allMatch(claim -> claim.vacated.isDone())) {
      awaitWorkers(Clock.now() + Call.RELEASE_WAIT_MS);
    }
    Call.awaitQuietly(sessions.pendingDeletions(), Clock.now() + DELETE_SESSIONS_MS);
    long holders = sessions.holderCount();
    if (holders > 0) {
      LOG.warn(
          "the drain is over, and {} holders still work; their session expires by itself", holders);
    }
    closed.fire();
    if (wasInterrupted) {
      Thread.currentThread().interrupt();
    }
  }

  private void awaitWorkers(long end) {
    workers.forEach(worker -> Call.awaitQuietly(worker.done, end));
  }
}
