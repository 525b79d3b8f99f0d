package quorate.internal;

import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Compares what a session holds at the cluster with what the program holds, and releases the rest.
 */
final class Reconciler {
  /** Less than the time after which an idle session ends. */
  private static final long SOON_MS = 700;

  private static final long INTERVAL_MS = 10_000;

  /** The paths of the deliveries that a worker has, until they are settled. */
  final Set<String> deliveries = ConcurrentHashMap.newKeySet();

  private final Core core;
  private final Session session;
  private final Map<CompletableFuture<Void>, Resource> takes = new ConcurrentHashMap<>();
  private final AtomicLong due = new AtomicLong(Clock.now() + INTERVAL_MS);
  private volatile boolean hasTaken;
  private volatile boolean isTriggered;
  private CompletableFuture<Void> running = CompletableFuture.completedFuture(null);

  Reconciler(Core core, Session session) {
    this.core = core;
    this.session = session;
  }

  /** Notes a take in flight. The worker completes the future when its delivery is known. */
  CompletableFuture<Void> beginTake(Resource queue) {
    CompletableFuture<Void> take = new CompletableFuture<>();
    hasTaken = true;
    takes.put(take, queue);
    take.thenRun(() -> takes.remove(take));
    return take;
  }

  void runSoon() {
    isTriggered = true;
    due.accumulateAndGet(Clock.now() + SOON_MS, Math::min);
  }

  /** Starts a run if one is due. Only the timer calls this. */
  void runIfDue() {
    if (running.isDone() && Clock.now() >= due.get()) {
      due.set(Clock.now() + INTERVAL_MS);
      if (isTriggered || hasTaken || !session.claims().isEmpty()) {
        isTriggered = false;
        running = start();
      }
    }
  }

  /** Starts a run. The future completes when it has returned the unknown deliveries. */
  CompletableFuture<Void> start() {
    return core.background.start(
        () ->
            core.background.retry(
                session.ended, core.background.reporter("Reconciliation"), this::run));
  }

  /** Gives a list of the session's claims to the program's claims, and releases those of nobody. */
  void compareClaims(Json state) {
    Set<Resource> listed = new HashSet<>();
    for (Json entry : state.objects("claims")) {
      Resource resource = Resource.parse(entry.text("resource"));
      listed.add(resource);
      if (entry.has("token")) {
        onHeld(resource, entry.number("token"));
      }
    }
    session
        .claims()
        .forEach(
            (resource, claim) -> {
              if (!listed.contains(resource)) {
                claim.onGone(state.number("revision"), "the session no longer has the claim");
              }
            });
  }

  private void run() {
    session
        .send(new Request("GET", session.path), Call.until(session.ended))
        .map(Exchange::document)
        .ifPresent(
            state -> {
              compareClaims(state);
              state.objects("deliveries").forEach(this::returnIfUnknown);
            });
  }

  private void onHeld(Resource resource, long token) {
    Claim claim = session.claims().get(resource);
    if (claim != null) {
      claim.onGranted(token);
      return;
    }
    // A member can list the locks of a set that changes during its read.
    boolean isUsed =
        session.claims().values().stream().anyMatch(other -> other.gates.contains(resource));
    if (!isUsed && session.reserve(resource)) {
      Request release = new Request("DELETE", resource.claimPath(session.id)).ifMatch(token);
      core.background.start(() -> session.settle(release)).thenRun(() -> session.leave(resource));
    }
  }

  private void returnIfUnknown(Json delivery) {
    Resource queue = Resource.parse(delivery.text("resource"));
    String path = Delivery.path(queue, delivery);
    // A take in flight may still get this delivery as its response.
    Map.copyOf(takes)
        .forEach(
            (take, takenFrom) -> {
              if (takenFrom.equals(queue) && !deliveries.contains(path)) {
                take.join();
              }
            });
    if (!deliveries.contains(path)) {
      session.settle(Delivery.returnUnhandled(path));
    }
  }
}
