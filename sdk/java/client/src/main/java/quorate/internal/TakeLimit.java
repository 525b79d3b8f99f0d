package quorate.internal;

import java.util.function.BooleanSupplier;

/**
 * Decides when a worker may send a take. Each take reserves a handler, and the number of takes in
 * flight grows while they keep finding messages.
 *
 * <p>One take waits for a message, and the <i>extra</i> ones don't. Extra takes only start while
 * that one is in flight, so they can't use up its handler or bypass its backoff.
 */
final class TakeLimit {
  private static final int TAKES_MAX = 32;

  private final int handlers;
  private int reservedHandlers;
  private int allowed = 1;
  private int extras;
  private boolean isWaiting;

  TakeLimit(int handlers) {
    this.handlers = handlers;
  }

  /** Blocks until the take that waits may start. */
  synchronized void beginWaiting() {
    await(() -> reservedHandlers < handlers && extras < allowed);
    reservedHandlers++;
    isWaiting = true;
  }

  synchronized boolean tryBeginExtra() {
    if (!isWaiting || reservedHandlers == handlers || 1 + extras >= allowed) {
      return false;
    }
    reservedHandlers++;
    extras++;
    return true;
  }

  /** Ends the take that waits. If it received a message, its handler stays reserved. */
  synchronized void endWaiting(boolean hasMessage) {
    isWaiting = false;
    end(hasMessage);
  }

  /** Ends an extra take. If it received a message, its handler stays reserved. */
  synchronized void endExtra(boolean hasMessage) {
    extras--;
    end(hasMessage);
  }

  synchronized void freeHandler() {
    reservedHandlers--;
    notifyAll();
  }

  synchronized void awaitExtras() {
    await(() -> extras == 0);
  }

  synchronized void awaitHandlers() {
    await(() -> reservedHandlers == 0);
  }

  private void end(boolean hasMessage) {
    if (hasMessage) {
      allowed = Math.min(allowed + 1, TAKES_MAX);
      notifyAll();
    } else {
      allowed = 1;
      freeHandler();
    }
  }

  private void await(BooleanSupplier condition) {
    while (!condition.getAsBoolean()) {
      try {
        wait();
      } catch (InterruptedException _) {
        // Only the worker's own thread waits here, and it's stopped by a signal instead.
      }
    }
  }
}
