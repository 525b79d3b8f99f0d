package quorate.internal;

import java.util.HashSet;
import java.util.List;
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
  private final Runnable onCut;
  private final Set<Exchange> parked = new HashSet<>();
  private Exchange newest;
  private boolean isClosed;

  /**
   * {@code isNeeded} returns whether closing a stream could cost a claim its place. {@code onCut}
   * runs when a stream may have ended without a {@code goaway}, and mustn't block.
   */
  ParkedStreams(BooleanSupplier isNeeded, Runnable onCut) {
    this.isNeeded = isNeeded;
    this.onCut = onCut;
  }

  /** Registers a stream that may have to be parked, before its request is sent. */
  synchronized void onOpening(Exchange stream) {
    newest = stream;
    if (isClosed) {
      stream.move();
    }
  }

  synchronized boolean isFull() {
    return parked.size() >= MAX;
  }

  /**
   * Parks a stream if necessary, and returns whether it did. {@code discard} starts discarding the
   * stream's events, and returns a future that completes when the connection ends.
   */
  synchronized boolean tryPark(Exchange stream, Supplier<CompletableFuture<Void>> discard) {
    if (isClosed || !isNeeded.getAsBoolean()) {
      return false;
    }
    // The connection may already be gone, and news of a lost claim could overtake the discarding.
    reportIfCut(stream);
    parked.add(stream);
    discard.get().whenComplete((_, _) -> remove(stream));
    return true;
  }

  synchronized void closeIfUnneeded() {
    if (!parked.isEmpty() && !isNeeded.getAsBoolean()) {
      closeParked();
    }
  }

  /** Closes every registered stream, whether it's parked or not, along with any later ones. */
  synchronized void closeAll() {
    isClosed = true;
    closeParked();
    if (newest != null) {
      newest.move();
    }
  }

  private void closeParked() {
    List<Exchange> streams = List.copyOf(parked);
    parked.clear();
    streams.forEach(Exchange::disconnect);
  }

  private void reportIfCut(Exchange stream) {
    if (!stream.hasGoaway()) {
      onCut.run();
    }
  }

  private synchronized void remove(Exchange stream) {
    if (parked.remove(stream)) {
      reportIfCut(stream);
    }
    stream.disconnect();
  }
}
