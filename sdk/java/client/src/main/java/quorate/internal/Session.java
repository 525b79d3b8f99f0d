package quorate.internal;

import java.security.SecureRandom;
import java.util.HashSet;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ClosedException;
import quorate.ConnectionState;
import quorate.ProblemException;

/**
 * A session: its opening, keepalives, users and end. It ends at the client before it can at a
 * member.
 */
final class Session {
  private static final long IDLE_MAX_MS = 1000;

  /**
   * A member goes through all claims of a session at each change, so several sessions are cheaper.
   */
  private static final int USERS_MAX = 256;

  private static final String DEADLINE_MISSED = "no member renewed the session in time";
  private static final SecureRandom RANDOM = new SecureRandom();
  private static final Logger LOG = LoggerFactory.getLogger(Session.class);

  final String id = Long.toHexString(RANDOM.nextLong(1, Long.MAX_VALUE));
  final String path = "sessions/" + id;
  final Signal ended = new Signal();

  /**
   * Fires when the client may free the session's claims and deliveries. After a missed deadline,
   * that is later than {@link #ended}, because holders and handlers need time to stop.
   */
  final Signal vacated = new Signal();

  /** Completes when a member has deleted the session, or the client has given that up. */
  final CompletableFuture<Void> deleted = new CompletableFuture<>();

  final Reconciler reconciler;

  private final Core core;

  /** Completes with null, or with the refusal. */
  private final CompletableFuture<RuntimeException> opened = new CompletableFuture<>();

  private final AtomicReference<String> endReason = new AtomicReference<>();
  private final AtomicBoolean isRenewing = new AtomicBoolean();

  /** What keeps the session open: claimed resources, workers and so on. */
  private final Set<Object> users = new HashSet<>();

  private final Set<Resource> retired = new HashSet<>();
  private final Map<Resource, Claim> claims = new ConcurrentHashMap<>();
  private long lastUse = Clock.now();
  private boolean isIdle;

  /** Null until the session is open. */
  private volatile Lifetime lifetime;

  /** Creates a session with its first user. */
  Session(Core core, Object user) {
    this.core = core;
    reconciler = new Reconciler(core, this);
    users.add(user);
  }

  void start() {
    vacated.listen(this::startDeletion);
    core.background.eachTick(ended, this::tick);
    core.background.execute(this::open);
  }

  /** Waits for the opening, and returns whether the session is alive. */
  boolean awaitOpen(Call call) {
    if (!call.await(opened, call.deadline())) {
      throw core.transport.unavailable("open a session", false);
    }
    if (opened.join() != null) {
      throw opened.join();
    }
    return isAlive();
  }

  /** Adds a user. Returns false if it needs another session. */
  synchronized boolean tryUse(Object user) {
    return users.size() < USERS_MAX && !retired.contains(user) && reserve(user);
  }

  /**
   * Adds a user regardless of limits. Returns false if it is there already, or the session is over.
   */
  synchronized boolean reserve(Object user) {
    return !isIdle && endReason.get() == null && users.add(user);
  }

  synchronized void leave(Object user) {
    claims.remove(user);
    users.remove(user);
    lastUse = Clock.now();
  }

  /**
   * Never uses this session for a resource again, because a late request could remove the claim.
   */
  synchronized void retire(Resource resource) {
    retired.add(resource);
  }

  /** Returns the claims that get the updates of their resources. {@link #leave} removes one. */
  Map<Resource, Claim> claims() {
    return claims;
  }

  /** Reads the clock itself, because after a pause no other thread may have noticed the end yet. */
  boolean isAlive() {
    if (lifetime != null && !lifetime.holds() && signalLoss(DEADLINE_MISSED)) {
      core.background.eachTick(vacated, this::vacateIfDue);
    }
    return endReason.get() == null;
  }

  /** Returns whether a claim or a delivery is not settled yet. */
  boolean isInUse() {
    return !claims.isEmpty() || !reconciler.deliveries.isEmpty();
  }

  /**
   * Settles a lost claim or delivery in the background. After a missed deadline, that waits until
   * its holder has {@code stopped}, or the session is vacated.
   */
  void settleLoss(CompletableFuture<Void> stopped, Runnable settle) {
    if (endReason.get() == null) {
      core.background.execute(settle);
      return;
    }
    CompletableFuture<Void> ready = stopped.copy();
    vacated.listen(() -> ready.complete(null));
    ready.thenRun(() -> core.background.execute(settle));
  }

  String endReason() {
    return endReason.get();
  }

  /** Sends a request that names this session. The result is empty if the session has ended. */
  Optional<Exchange> send(Request request, Call call) {
    Signal stop = call.stop().child();
    stop.listen(ended.listen(stop::fire));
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
      if (request.isOutcomeUnknown) {
        reconciler.runSoon();
      }
    }
  }

  /** Repeats a release until a member confirms it, or until the session's end makes it needless. */
  void settle(Request request) {
    core.background.retry(
        ended,
        core.background.reporter(request.toString()),
        () -> core.transport.confirm(request, Call.until(ended)));
  }

  /** Ends the session if a member has said that it is gone, and returns whether that was so. */
  boolean loseIfNotFound(RuntimeException error) {
    boolean isGone =
        error instanceof ProblemException problem && problem.code().equals("session-not-found");
    if (isGone) {
      onEndedAtCluster();
    }
    return isGone;
  }

  void onEndedAtCluster() {
    if (signalLoss("the session has ended at the cluster")) {
      vacated.fire();
    }
  }

  /** Ends and deletes the session, also if it is in use. */
  void end(String reason) {
    if (endReason.compareAndSet(null, reason)) {
      signalEnd();
    }
    vacated.fire();
  }

  /** Ends the session, and waits briefly for its deletion. */
  void close() {
    end("the session was closed");
    Call.awaitCleanup(deleted, Clock.now() + Call.RELEASE_MS);
  }

  /** Sends a keepalive, unless one is on its way. */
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
      Exchange response = core.transport.send(request, call);
      Json session = response.document();
      Lifetime opening = newLifetime(session, response.sentAt);
      // After a 200, an earlier attempt has opened it at an unknown time.
      if (response.status() != 201 || opening.isKeepaliveDue()) {
        opening = newLifetime(session, core.transport.send(keepalive(), call).sentAt);
      }
      lifetime = opening;
      opened.complete(null);
      core.background.execute(new SessionStream(core, this, opening));
    } catch (RuntimeException e) {
      if (!loseIfNotFound(e)) {
        opened.complete(e);
        end("the session did not open");
      }
    }
  }

  private static Lifetime newLifetime(Json session, Moment sent) {
    Long graceMs = session.has("disconnect_grace") ? session.millis("disconnect_grace") : null;
    return new Lifetime(session.millis("ttl"), graceMs, sent, Moment::now);
  }

  private void tick() {
    if (becomesIdle()) {
      end("the session was idle");
    }
    if (lifetime != null && isAlive()) {
      if (lifetime.isKeepaliveDue()) {
        renew();
      }
      reconciler.runIfDue();
    }
  }

  private synchronized boolean becomesIdle() {
    isIdle = users.isEmpty() && Clock.now() >= lastUse + IDLE_MAX_MS;
    return isIdle;
  }

  Request keepalive() {
    return new Request("POST", path + "/keepalive").kind(Request.Kind.URGENT);
  }

  /** Returns false if the session has ended before. */
  private boolean signalLoss(String reason) {
    if (!endReason.compareAndSet(null, reason)) {
      return false;
    }
    LOG.warn("Session {} is lost: {}", id, reason);
    core.background.setState(ConnectionState.LOST);
    signalEnd();
    return true;
  }

  private void signalEnd() {
    opened.complete(null);
    ended.fire();
    claims.values().forEach(claim -> claim.onGone(Long.MAX_VALUE, endReason()));
  }

  private void vacateIfDue() {
    if (!isInUse() || lifetime.isTtlOver()) {
      vacated.fire();
    }
  }

  private void startDeletion() {
    if (lifetime == null) {
      // If it exists at all, it holds nothing.
      deleted.complete(null);
    } else {
      core.background.start(this::delete).thenRun(() -> deleted.complete(null));
    }
  }

  private void delete() {
    // A new leader of the cluster gives the session its whole TTL again.
    Signal expired = core.closed.child();
    core.background.after(core.options.ttl().plus(core.options.timeout()), deleted, expired::fire);
    Request request = new Request("DELETE", path).kind(Request.Kind.URGENT);
    if (DEADLINE_MISSED.equals(endReason())) {
      request.query("lost", true);
    }
    core.background.retry(
        expired,
        core.background.reporter(request.toString()),
        () -> core.transport.confirm(request, Call.until(expired)));
    expired.fire();
  }
}
