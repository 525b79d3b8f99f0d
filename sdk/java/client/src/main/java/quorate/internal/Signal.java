package quorate.internal;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** An event that happens once. Unlike those of a future, its listeners can be removed. */
final class Signal {
  private final Set<Runnable> listeners = ConcurrentHashMap.newKeySet();
  private volatile boolean isFired;

  boolean isFired() {
    return isFired;
  }

  void fire() {
    isFired = true;
    listeners.forEach(this::runOnce);
  }

  /**
   * Runs a listener when the signal fires, or now if it has fired. Returns an action that removes
   * it.
   */
  Runnable listen(Runnable listener) {
    listeners.add(listener);
    if (isFired) {
      runOnce(listener);
    }
    return () -> listeners.remove(listener);
  }

  /** Returns a signal that also fires with this one. This one keeps it until it has fired. */
  Signal child() {
    Signal child = new Signal();
    child.listen(listen(child::fire));
    return child;
  }

  /** Returns a child of both this signal and another. */
  Signal or(Signal other) {
    Signal child = child();
    child.listen(other.listen(child::fire));
    return child;
  }

  private void runOnce(Runnable listener) {
    if (listeners.remove(listener)) {
      listener.run();
    }
  }
}
