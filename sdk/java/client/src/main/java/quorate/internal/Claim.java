package quorate.internal;

import java.math.BigDecimal;
import java.util.HexFormat;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicBoolean;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.LockHeldException;
import quorate.LockLostException;
import quorate.ProblemException;

/**
 * Tracks a single acquisition, from its first request to its release.
 *
 * <p>Each acquisition gets a fresh ID that only its own retries reuse, so a late request can't
 * affect another acquisition. However, an event can arrive before the response, or refer to a
 * withdrawn attempt with the same ID. We therefore only act on an event if its {@code
 * create_revision} matches the one in the response.
 */
final class Claim extends Hold {
  static final String GONE = "the claim is no longer attached to the session";

  private static final Logger LOG = LoggerFactory.getLogger(Claim.class);

  final String id;

  private final Target target;
  private final AtomicBoolean isReleased = new AtomicBoolean();
  private volatile CompletableFuture<Void> decided = new CompletableFuture<>();
  private long newestGrant;
  private long newestLoss;
  private boolean hasLoggedNesting;
  private boolean hasLoggedWait;
  private String resourcePath;
  private volatile boolean mayExist;
  private volatile boolean wasStreamCut;

  /** Zero until a member responds. Once the claim is granted, this is also its fencing token. */
  private volatile long createRevision;

  private volatile long grantedAt = Clock.NEVER;

  /**
   * Creates a claim that takes over the caller's use of the session. The caller must release the
   * claim even if it's never granted.
   */
  Claim(Core core, Session session, Target target) {
    super(core, session, target.resource());
    this.target = target;
    ended.listen(() -> decided.complete(null));
    id = session.id + "." + HexFormat.of().toHexDigits(ThreadLocalRandom.current().nextLong());
  }

  /** Blocks until the claim is granted. Returns false if the claim or its session is lost first. */
  boolean acquire(Map<String, ?> meta, Call call) {
    session.claims.put(id, this);
    while (isUndecided()) {
      // The grant event may be delayed, so we need a response from a member before we give up.
      boolean isLastTry = !call.mayWait();
      Optional<Json> response = request(body(meta, isLastTry), call);
      if (response.isEmpty()) {
        return false;
      }
      onResponse(response.get());
      awaitDecision(call);
    }
    // Register as a holder before checking. That way, if the session is ending, either the check
    // fails or the session sees the holder and postpones its deletion.
    session.add(this);
    return !isLost();
  }

  long createRevision() {
    return createRevision;
  }

  /** Returns when the claim was granted, or {@link Clock#NEVER} if it hasn't been yet. */
  long grantedAt() {
    return grantedAt;
  }

  boolean isUndecided() {
    return !isGranted() && !ended.isFired();
  }

  boolean isQueued() {
    return createRevision != 0 && isUndecided();
  }

  /** Records that the member may have mistaken the end of a stream for a crash. */
  void onStreamCut() {
    if (isUndecided()) {
      wasStreamCut = true;
    }
  }

  /** After a failed acquisition, returns whether a cut stream cost the claim its place. */
  boolean hasLostPlace() {
    return wasStreamCut && !isGranted() && session.isAlive();
  }

  /**
   * Returns the namespace as reported by the member, since the namespace may have come from a
   * service token.
   */
  String namespace() {
    return resourcePath.startsWith("/v1/ns/") ? resourcePath.split("/")[3] : "default";
  }

  @Override
  void release() {
    release(Clock.now() + Call.RELEASE_WAIT_MS);
  }

  /**
   * Releases the claim, or withdraws it if it's still waiting. Until {@code end}, we try on the
   * caller's thread, because that's cheaper than switching threads. After that, we continue in the
   * background.
   */
  void release(long end) {
    if (isReleased.getAndSet(true)) {
      return;
    }
    finish();
    Request request = new Request("DELETE", resource.claimPath(id));
    // This wait is too short for a timeout to tell us anything about the member.
    request.failsOverAtTimeout = false;
    boolean wasInterrupted = Thread.interrupted();
    try {
      if (mayExist && !session.releasesEnded.isFired()) {
        core.transport.sendRelease(request, new Call(end, end, session.releasesEnded));
      }
      forget();
    } catch (RuntimeException e) {
      LOG.debug("Failed to release {}; retrying in the background", resource, e);
      request.failsOverAtTimeout = true;
      core.background
          .start(() -> session.settle(request, session.releasesEnded))
          .thenRun(this::forget);
    } finally {
      if (!isInFunction) {
        stopped.complete(null);
      }
      if (wasInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  @Override
  void reportLoss(LockLostException loss) {
    if (isGranted()) {
      LOG.warn("{} (fencing token {})", loss.getMessage(), createRevision);
    }
  }

  /**
   * Records that the claim no longer exists in the cluster. A waiter will start over with a new
   * claim.
   */
  synchronized void onGone(String reason) {
    lose(reason);
    if (isGranted() && !isReleased.get()) {
      // The holder might never close its handle, and the claim would then keep the session in use.
      core.background.execute(this::release);
    }
  }

  synchronized void onLost(long revision, String reason) {
    newestLoss = Math.max(newestLoss, revision);
    if (revision == createRevision) {
      onGone(reason);
    }
  }

  /**
   * Checks this claim against a complete listing of the session's claims. {@code listed} is 0 if
   * the claim's ID isn't in the listing.
   */
  synchronized void onList(long revision, long listed) {
    // A listing from a lagging member doesn't prove anything.
    if (createRevision != 0 && revision >= createRevision && listed != createRevision) {
      onGone(GONE);
    }
  }

  synchronized void onGranted(long token) {
    newestGrant = Math.max(newestGrant, token);
    if (token == createRevision && isUndecided()) {
      grantedAt = Clock.now();
      decided.complete(null);
    }
  }

  private Json body(Map<String, ?> meta, boolean isLastTry) {
    Json body = new Json().put("meta", meta);
    target.fields().forEach(body::put);
    return body.put("keep_position", !isLastTry);
  }

  /** Sends the claim request. Returns empty if the claim or its session has been lost. */
  private Optional<Json> request(Json body, Call call) {
    Request request = new Request("PUT", resource.claimPath(id)).body(body);
    try {
      Optional<Exchange> response = session.send(request, call);
      mayExist = true;
      return response.map(Exchange::document);
    } catch (LockHeldException e) {
      session.suspectDeadHolder();
      throw e;
    } catch (ProblemException e) {
      Transport.rethrowUnless(e, "claim-lost");
      mayExist = true;
      return Optional.empty();
    } finally {
      if (request.mayHaveWritten()) {
        mayExist = true;
      }
    }
  }

  private synchronized void onResponse(Json response) {
    resourcePath = response.text("resource");
    long revision = response.number("create_revision");
    boolean isReplaced = createRevision != 0 && revision != createRevision;
    if (isReplaced || revision == newestLoss) {
      lose(GONE);
      return;
    }
    createRevision = revision;
    onGranted(response.has("token") ? revision : newestGrant);
  }

  /** Waits until the claim is granted or lost, or until the caller needs to ask a member again. */
  private void awaitDecision(Call call) {
    long intervalMs = session.lifetime().intervalMs;
    // A future holds on to its listeners, so we use a new one for each wait.
    for (decided = new CompletableFuture<>(); isUndecided(); decided = new CompletableFuture<>()) {
      hasLoggedNesting = hasLoggedNesting || core.locks.warnIfNested(resource);
      session.stream.start();
      boolean isDecided = call.await(decided, Math.min(call.waitEnd(), Clock.now() + intervalMs));
      if (isDecided || !call.mayWait()) {
        return;
      }
      if (!hasLoggedWait && core.locks.holdsOf(resource).findAny().isPresent()) {
        hasLoggedWait = true;
        LOG.warn(
            "still waiting for lock \"{}\" after {}s; it is held in this process",
            resource.name(),
            BigDecimal.valueOf(intervalMs, 3).stripTrailingZeros().toPlainString());
      }
      if (!session.stream.isConnected()) {
        return;
      }
    }
  }

  private boolean isGranted() {
    return grantedAt != Clock.NEVER;
  }

  private void forget() {
    session.claims.remove(id);
    session.leave();
  }
}
