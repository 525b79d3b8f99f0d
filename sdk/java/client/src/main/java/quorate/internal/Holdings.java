package quorate.internal;

import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Reconciles the claims and deliveries that a member lists for the session with the ones the
 * application has.
 *
 * <p>If we know about something but the member doesn't, it has been lost. If the member knows about
 * something but we don't, it's a stray, left behind by a late or abandoned request. Nobody is
 * working under a stray, so we release it.
 */
final class Holdings {
  private static final Logger LOG = LoggerFactory.getLogger(Holdings.class);

  /** The paths of the deliveries that workers hold. Each stays here until it's settled. */
  final Set<String> deliveries = ConcurrentHashMap.newKeySet();

  private final Core core;
  private final Session session;
  private final Map<CompletableFuture<Void>, Resource> takes = new ConcurrentHashMap<>();
  private final AtomicBoolean isReleasingStrays = new AtomicBoolean();

  Holdings(Core core, Session session) {
    this.core = core;
    this.session = session;
  }

  /**
   * Registers a take that's in flight. The worker completes the returned future once it knows which
   * delivery it got, if any.
   */
  CompletableFuture<Void> beginTake(Resource queue) {
    CompletableFuture<Void> take = new CompletableFuture<>();
    takes.put(take, queue);
    take.thenRun(() -> takes.remove(take));
    return take;
  }

  /** Processes a keepalive response. If this fails, we try again on the next keepalive. */
  void onKeepalive(Json response) {
    try {
      Json list = response.isTrue("complete") ? response : read();
      updateClaims(list);
      if (isReleasingStrays.compareAndSet(false, true)) {
        try {
          releaseStrays(list);
        } finally {
          isReleasingStrays.set(false);
        }
      }
    } catch (RuntimeException e) {
      if (session.isAlive()) {
        core.background.reporter("Checking the session's claims").accept(e);
      }
    }
  }

  /** Requeues any message that an aborted take may have received. */
  void returnAbortedTake() {
    // This write is ordered after the take, so the read that follows will show the take's delivery.
    Request flush = new Request("PUT", session.path).body(core.options.sessionBody());
    boolean isNew =
        session.send(flush, core.call()).filter(response -> response.status() == 201).isPresent();
    if (isNew) {
      session.onEndedAtCluster();
    }
    returnStrays(read());
  }

  /** Notifies our claims of any grants and losses in the listing. */
  void updateClaims(Json list) {
    Map<String, Long> listed = new HashMap<>();
    for (Json entry : list.objects("claims")) {
      listed.put(entry.text("id"), entry.number("create_revision"));
      Claim claim = session.claims.get(entry.text("id"));
      if (claim != null && entry.has("token")) {
        claim.onGranted(entry.number("token"));
      }
    }
    if (list.isTrue("complete")) {
      long revision = list.number("revision");
      session.claims.forEach((id, claim) -> claim.onList(revision, listed.getOrDefault(id, 0L)));
    }
  }

  /**
   * Reads the session's listing. If the session has ended, the result is empty and counts as
   * incomplete.
   */
  private Json read() {
    return session
        .send(new Request("GET", session.path), core.call())
        .map(Exchange::document)
        .orElseGet(Json::new);
  }

  private void releaseStrays(Json list) {
    for (Json entry : list.objects("claims")) {
      if (!session.claims.containsKey(entry.text("id"))) {
        String path = Resource.parse(entry.text("resource")).claimPath(entry.text("id"));
        release(new Request("DELETE", path));
      }
    }
    returnStrays(list);
  }

  private void returnStrays(Json list) {
    // A take that starts after this point can't receive any of the listed deliveries.
    Map<CompletableFuture<Void>, Resource> inFlight = Map.copyOf(takes);
    list.objects("deliveries").forEach(delivery -> returnIfStray(delivery, inFlight));
  }

  private void returnIfStray(Json delivery, Map<CompletableFuture<Void>, Resource> inFlight) {
    Resource queue = Resource.parse(delivery.text("resource"));
    String path = Delivery.path(queue, delivery);
    // A take that's in flight may still receive this delivery.
    inFlight.forEach((take, takenFrom) -> {
      if (takenFrom.equals(queue) && !deliveries.contains(path)) {
        take.join();
      }
    });
    if (!deliveries.contains(path)) {
      release(Delivery.returnUnhandled(path));
    }
  }

  private void release(Request request) {
    LOG.debug("Releasing an orphaned claim or message: {}", request);
    core.transport.sendRelease(request, core.call(session.ended));
  }
}
