package quorate.internal;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/**
 * A local FIFO queue for each resource, so that only one caller of a client waits at the cluster.
 */
final class Gates {
  /** The first ticket of each queue has passed. */
  private final Map<Resource, Deque<CompletableFuture<Void>>> queues = new HashMap<>();

  /**
   * Waits for the earlier callers. Returns false if the wait is over. The caller keeps the gate, or
   * its position, until {@code done} completes.
   */
  boolean pass(Resource resource, Call call, CompletableFuture<Void> done) {
    CompletableFuture<Void> ticket = enter(resource);
    done.thenRun(() -> leave(resource, ticket));
    return call.await(ticket, call.waitEnd());
  }

  private synchronized CompletableFuture<Void> enter(Resource resource) {
    var queue = queues.computeIfAbsent(resource, key -> new ArrayDeque<>());
    queue.add(new CompletableFuture<>());
    queue.getFirst().complete(null);
    return queue.getLast();
  }

  private synchronized void leave(Resource resource, CompletableFuture<Void> ticket) {
    var queue = queues.get(resource);
    queue.remove(ticket);
    if (queue.isEmpty()) {
      queues.remove(resource);
    } else {
      queue.getFirst().complete(null);
    }
  }
}
