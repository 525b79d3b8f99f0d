package quorate.internal;

import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/**
 * Keeps a session's old event streams open while a claim is waiting. A member can't tell a client
 * that hangs up from one that has crashed, so closing them would withdraw the claim.
 */
final class ParkedStreams {
  private static final int MAX = 3;

  private final BooleanSupplier isNeeded;
  private final Set<Exchange> parked = new HashSet<>();

  /** {@code isNeeded} returns whether closing a stream could cost a claim its place. */
  ParkedStreams(BooleanSupplier isNeeded) {
    this.isNeeded = isNeeded;
  }

  synchronized boolean isFull() {
    return parked.size() >= MAX;
  }

  /**
   * Parks a stream if necessary, and returns whether it did. {@code discard} starts discarding the
   * stream's events, and returns a future that completes when the connection ends.
   */
  synchronized boolean tryPark(Exchange stream, Supplier<CompletableFuture<Void>> discard) {
    if (!isNeeded.getAsBoolean()) {
      return false;
    }
    parked.add(stream);
    discard.get().whenComplete((_, _) -> remove(stream));
    return true;
  }

  synchronized void closeIfUnneeded() {
    if (!parked.isEmpty() && !isNeeded.getAsBoolean()) {
      parked.forEach(Exchange::disconnect);
      parked.clear();
    }
  }

  private synchronized void remove(Exchange stream) {
    parked.remove(stream);
    stream.disconnect();
  }
}
