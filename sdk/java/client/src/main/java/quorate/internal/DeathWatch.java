package quorate.internal;

import java.lang.ref.WeakReference;

/**
 * Looks for dead processes in the session directory, even while the client has no work. The
 * reference is weak so that a client that's never closed can still be collected.
 */
record DeathWatch(WeakReference<Core> client, Signal stop) implements Runnable {
  private static final long INTERVAL_MS = 1000;

  static void start(Core core) {
    var watch = new DeathWatch(new WeakReference<>(core), core.closing.child());
    Background background = core.background;
    var reporter = background.reporter("Checking the session directory");
    background.execute(() -> background.repeat(watch.stop, reporter, watch));
  }

  @Override
  public void run() {
    look();
    Call.until(stop).sleep(INTERVAL_MS);
  }

  private void look() {
    Core core = client.get();
    if (core == null || core.sessionDirectory.isIgnored()) {
      stop.fire();
    } else if (core.sessionDirectory.hasSuspect()) {
      // Only a session tells us the scope that we need to check a socket's tag.
      Session session = core.sessions.use(Call.until(stop));
      session.suspectDeadHolder();
      session.leave();
    }
  }
}
