package quorate.internal;

import java.security.SecureRandom;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ClosedException;
import quorate.ConnectionState;
import quorate.ProblemException;

/**
 * Opens a session, keeps it alive, tracks its users, and ends it.
 *
 * <p>A session always ends on the client before it can expire on a member. We only delete it once
 * none of its holders are working, because the next holders start as soon as we do. Otherwise, we
 * leave it to expire.
 */
final class Session {
  /** How long anyone waits for a session's deletion. It's long enough to try a second member. */
  static final long DELETION_WAIT_MS = 5000;

  /**
   * How long an unused session stays open, so that a client that takes occasional locks doesn't
   * have to open and delete a session each time.
   */
  private static final long IDLE_TIMEOUT_MS = 60_000;

  /**
   * We open the event stream once a claim has been held this long. A shorter hold isn't worth a
   * connection.
   */
  private static final long STREAM_AFTER_MS = 1000;

  private static final String DEADLINE_MISSED = "the session couldn't be renewed in time";
  private static final String ENDED_AT_CLUSTER = "the session expired or was deleted";
  private static final SecureRandom RANDOM = new SecureRandom();
  private static final Logger LOG = LoggerFactory.getLogger(Session.class);

  final String id = Long.toHexString(RANDOM.nextLong(1, Long.MAX_VALUE));
  final String path = "sessions/" + id;
  final Signal ended = new Signal();

  /**
   * Fires when there's no point in sending individual releases anymore, because the session was
   * lost or its deletion is starting. When the client closes, this fires later than {@link #ended},
   * so that each holder can release without waiting for the others.
   */
  final Signal releasesEnded;

  /** Completes when a member has deleted the session or the client has given up trying. */
  final CompletableFuture<Void> deleted = new CompletableFuture<>();

  /**
   * The session's claims, by ID. A claim is added before its first request and removed after its
   * release.
   */
  final Map<String, Claim> claims = new ConcurrentHashMap<>();

  final Holdings holdings;
  final SessionStream stream;

  private final Core core;

  /** Completes with null if the session was opened, or with the error if it was rejected. */
  private final CompletableFuture<RuntimeException> opened = new CompletableFuture<>();

  /**
   * We complete this future and replace it whenever a call can't afford to wait out the backoff
   * before the session opens.
   */
  private final AtomicReference<CompletableFuture<Void>> skipBackoff =
      new AtomicReference<>(new CompletableFuture<>());

  /** Fires once the session has ended and all of its holders have stopped. */
  private final Signal vacated = new Signal();

  private final AtomicReference<String> endReason = new AtomicReference<>();
  private final AtomicBoolean isRenewing = new AtomicBoolean();
  private final AtomicBoolean isDeleting = new AtomicBoolean();

  /** The granted claims, and the deliveries whose handlers are running. */
  private final Set<Hold> holds = ConcurrentHashMap.newKeySet();

  /** How many claims, workers, and reports are keeping the session open. */
  private volatile int users = 1;

  private long lastUse = Clock.now();

  /** Null until the session is open. */
  private volatile Lifetime lifetime;

  /** Null until the session is open, and always if there's no usable session directory. */
  private volatile SessionSocket socket;

  /** The scan of the session directory that follows the session's opening. */
  private volatile CompletableFuture<Void> firstScan = CompletableFuture.completedFuture(null);

  private volatile boolean isScanWanted;

  /** Creates a session that starts out with one user. */
  Session(Core core) {
    this.core = core;
    releasesEnded = core.disconnected.child();
    holdings = new Holdings(core, this);
    stream = new SessionStream(core, this);
  }

  void start() {
    core.background.eachTick(ended, this::tick);
    core.background.execute(this::open);
  }

  /**
   * Waits for the session to open, and returns false if it has ended. This doesn't read the clock,
   * so a holder must still check {@link #isAlive} before it starts.
   */
  boolean awaitOpen(Call call) {
    // Whenever half of the call's remaining time has passed, skip the backoff that's delaying the
    // session's opening. That leaves time for the actual request.
    while (!call.await(opened, call.halfway())) {
      if (call.remainingMs() <= 0) {
        throw core.transport.unavailable("a new session", false);
      }
      skipBackoff.getAndSet(new CompletableFuture<>()).complete(null);
    }
    if (opened.join() != null) {
      throw opened.join();
    }
    // A dead process may hold what the caller needs, but trouble with that mustn't fail the call.
    call.await(firstScan, call.halfway());
    return endReason.get() == null;
  }

  /**
   * Adds a user, who must call {@link #leave} when done. Returns false if the session has ended.
   */
  synchronized boolean tryUse() {
    if (endReason.get() != null) {
      return false;
    }
    users++;
    return true;
  }

  synchronized void leave() {
    users--;
    lastUse = Clock.now();
  }

  /**
   * Postpones the session's deletion until the holder stops. The deletion may already have started,
   * so the caller must then check {@link #isAlive} before doing any work.
   */
  void add(Hold hold) {
    holds.add(hold);
    hold.stopped.thenRun(() -> {
      holds.remove(hold);
      deleteIfVacant();
    });
  }

  /**
   * Returns the holds whose holders are still working. The underlying set may also contain finished
   * holds, because a hold is removed by a listener on its future, and other listeners can run
   * first.
   */
  Stream<Hold> holds() {
    return holds.stream().filter(hold -> !hold.stopped.isDone());
  }

  /**
   * Returns whether the session is alive. We read the clock directly, because after a pause no
   * other thread may have noticed the expiration yet.
   */
  boolean isAlive() {
    if (lifetime != null && endReason.get() == null && !lifetime.holds()) {
      if (users > 0) {
        // Set the backoff first, because ending the session wakes up waiters that will open the
        // next one.
        core.transport.reconnects.postponeSessions(lifetime.intervalMs);
      }
      lose(DEADLINE_MISSED);
    }
    return endReason.get() == null;
  }

  boolean hasQueuedClaim() {
    return claims.values().stream().anyMatch(Claim::isQueued);
  }

  /** Asks for a scan of the session directory, because a lock is held or a socket looks dead. */
  void suspectDeadHolder() {
    isScanWanted = true;
  }

  Lifetime lifetime() {
    return lifetime;
  }

  String endReason() {
    return endReason.get();
  }

  /** Sends a request that refers to this session. Returns empty if the session has ended. */
  Optional<Exchange> send(Request request, Call call) {
    Signal stop = call.stop().or(ended);
    try {
      return Optional.of(
          core.transport.send(request, new Call(call.waitEnd(), call.deadline(), stop)));
    } catch (ClosedException e) {
      call.check();
      return Optional.empty();
    } catch (ProblemException e) {
      if (!loseIfNotFound(e)) {
        throw e;
      }
      return Optional.empty();
    } finally {
      stop.fire();
    }
  }

  /** Retries a release until a member confirms it or {@code stop} fires. */
  void settle(Request request, Signal stop) {
    core.background.retry(
        stop,
        core.background.reporter(request.toString()),
        () -> core.transport.sendRelease(request, Call.until(stop)));
  }

  /**
   * If the error is a member telling us that the session is gone, ends the session and returns
   * true.
   */
  boolean loseIfNotFound(Throwable error) {
    boolean isGone =
        error instanceof ProblemException problem && problem.code().equals("session-not-found");
    if (isGone) {
      onEndedAtCluster();
    }
    return isGone;
  }

  void onEndedAtCluster() {
    lose(ENDED_AT_CLUSTER);
    claims.values().forEach(claim -> claim.onGone(ENDED_AT_CLUSTER));
  }

  /**
   * Stops renewing the session and signals its holders. The session is deleted once they've
   * stopped.
   */
  void end(String reason) {
    if (endReason.compareAndSet(null, reason)) {
      signalEnd();
    }
  }

  /** Starts a renewal, unless a keepalive is already in flight. */
  private void renew() {
    if (isRenewing.compareAndSet(false, true)) {
      core.background.start(new Renewal(core, this, lifetime)).thenRun(() -> isRenewing.set(false));
    }
  }

  private void open() {
    try {
      Call call = Call.until(ended);
      Request request =
          new Request("PUT", path).kind(Request.Kind.URGENT).body(core.options.sessionBody());
      request.skipBackoff = skipBackoff::get;
      core.transport.reconnects.awaitReopening(call, skipBackoff.get());
      // Any attempt might be the one that opens the session, so we take the time before the first
      // attempt.
      Moment sent = Moment.now();
      Json session = core.transport.send(request, call).document();
      while (new Lifetime(session, sent, Moment::now).isKeepaliveDue()) {
        sent = Moment.now();
        core.transport.send(keepalive(), call);
      }
      lifetime = new Lifetime(session, sent, Moment::now);
      core.transport.reconnects.onSessionOpened();
      core.transport.endpoints.beginKeepalives();
      ended.listen(core.transport.endpoints::endKeepalives);
      if (core.sessionDirectory != null) {
        core.sessionDirectory.listen(id, session.text("scope")).ifPresent(this::adopt);
      }
      deletePredecessors(call);
      opened.complete(null);
    } catch (RuntimeException e) {
      if (!loseIfNotFound(e)) {
        opened.complete(e);
        end("failed to open the session");
      }
    }
  }

  private void adopt(SessionSocket own) {
    vacated.listen(own::close);
    firstScan = core.sessionDirectory.startScan(own, ended);
    socket = own;
  }

  /**
   * Retries the session deletions that didn't get through during an outage. Sessions don't expire
   * without a quorum, and a new leader resets each one to its full TTL, so the client would
   * otherwise be blocked by its own locks.
   */
  private void deletePredecessors(Call call) {
    Request deletion;
    while (!ended.isFired() && (deletion = core.sessions.overdueDeletions.poll()) != null) {
      try {
        core.transport.sendRelease(deletion, call);
      } catch (RuntimeException e) {
        LOG.debug("{} failed; leaving the session to expire", deletion, e);
      }
    }
  }

  private void tick() {
    endIfIdle();
    if (lifetime != null && isAlive()) {
      if (lifetime.isKeepaliveDue()) {
        renew();
      }
      long longAgo = Clock.now() - STREAM_AFTER_MS;
      if (!stream.isStarted()
          && claims.values().stream().anyMatch(claim -> claim.grantedAt() <= longAgo)) {
        stream.start();
      }
      stream.closeUnneeded();
      scanIfDue();
    }
  }

  private void scanIfDue() {
    if (socket != null && core.sessionDirectory.isScanDue() && (isScanWanted || hasQueuedClaim())) {
      isScanWanted = false;
      core.sessionDirectory.startScan(socket, ended);
    }
  }

  private synchronized void endIfIdle() {
    if (users == 0 && Clock.now() >= lastUse + IDLE_TIMEOUT_MS) {
      end("the session was idle");
    }
  }

  Request keepalive() {
    Request request = new Request("POST", path + "/keepalive").kind(Request.Kind.URGENT);
    request.retries = Decision.Kind.KEEPALIVE;
    return request;
  }

  private void lose(String reason) {
    releasesEnded.fire();
    if (users == 0) {
      // This doesn't count as a loss. Serverless platforms freeze the process between invocations.
      end(reason);
    } else if (endReason.compareAndSet(null, reason)) {
      core.background.setState(ConnectionState.LOST);
      signalEnd();
      LOG.warn("Lost session {}: {}", id, reason);
    }
  }

  private void signalEnd() {
    opened.complete(null);
    ended.fire();
    Stream.concat(holds(), claims.values().stream()).forEach(hold -> hold.lose(endReason()));
    deleteIfVacant();
  }

  private void deleteIfVacant() {
    if (!ended.isFired() || !holds.isEmpty() || isDeleting.getAndSet(true)) {
      return;
    }
    releasesEnded.fire();
    if (lifetime == null) {
      // We never got confirmation that the session opened, so it holds nothing and we can let it
      // expire.
      vacated.fire();
      deleted.complete(null);
    } else {
      core.background.start(this::delete).thenRun(() -> deleted.complete(null));
    }
  }

  private void delete() {
    vacated.fire();
    // After one TTL, either the session has expired or we'll retry the deletion when the next one
    // opens.
    Signal expired = core.disconnected.child();
    core.background.after(core.options.ttl(), deleted, expired::fire);
    settle(deletion(), expired);
    if (expired.isFired()) {
      core.sessions.overdueDeletions.add(deletion());
    }
    expired.fire();
  }

  static Request deletion(String id) {
    return new Request("DELETE", "sessions/" + id).kind(Request.Kind.URGENT);
  }

  private Request deletion() {
    Request request = deletion(id);
    return DEADLINE_MISSED.equals(endReason()) ? request.query("lost", true) : request;
  }
}
