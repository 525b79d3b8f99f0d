package quorate.internal;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.Handler;
import quorate.LockLostException;

/**
 * A claim or delivery that the application is working under. Its holder is either a handle or a
 * function passed to {@link #run}.
 *
 * <p>Every hold is taken away in the same order: we signal the holder, wait until it has stopped,
 * and then release. The holder's callbacks run on other threads, so they can't delay a signal. We
 * never expose this object to the application, because signaling needs its monitor.
 */
abstract class Hold {
  private static final Logger LOG = LoggerFactory.getLogger(Hold.class);

  final Core core;
  final Session session;
  final Resource resource;

  /** Fires when the holder is signaled, or when it finishes without being signaled. */
  final Signal ended = new Signal();

  /** Completes once the holder no longer delays either the drain or the session's deletion. */
  final CompletableFuture<Void> stopped = new CompletableFuture<>();

  /**
   * The thread that's running the function, or the one that acquired the handle (and may have
   * passed it on since).
   */
  volatile Thread thread = Thread.currentThread();

  volatile boolean isInFunction;

  /** Stays false if the holder is signaled before the function starts. */
  volatile boolean wasCalled;

  private final CompletableFuture<String> signalled = new CompletableFuture<>();

  /**
   * Completes after the holder is signaled. We complete it on another thread because the
   * application can attach any number of stages.
   */
  private final CompletableFuture<String> announced;

  private volatile String lossReason;
  private volatile boolean isFinished;

  Hold(Core core, Session session, Resource resource) {
    this.core = core;
    this.session = session;
    this.resource = resource;
    announced = signalled.thenApplyAsync(it -> it, core.background);
  }

  /** Releases the hold so that the next holder can start. Calling this again has no effect. */
  abstract void release();

  abstract void reportLoss(LockLostException loss);

  /** Throws if the hold has been signaled or released. */
  void check() {
    checkNotLost();
    if (ended.isFired()) {
      throw lossException(signalled.getNow("already released"));
    }
  }

  /**
   * Returns a stage that completes when the holder is signaled. Each caller's stage completes on
   * its own thread, so callbacks can't delay each other.
   */
  synchronized CompletionStage<String> lost() {
    var own = signalled.isDone() ? signalled : announced.thenApplyAsync(it -> it, core.background);
    return own.minimalCompletionStage();
  }

  /**
   * Returns whether the hold has been lost. This is false for a leader that was merely told to
   * stop, since its claim is still safe.
   */
  boolean isLost() {
    if (!session.isAlive()) {
      lose(session.endReason());
    }
    return lossReason != null;
  }

  void checkNotLost() {
    if (isLost()) {
      throw lossException(lossReason);
    }
  }

  /**
   * Runs the holder's function unless the hold has already been signaled. Returns the failure, if
   * any.
   */
  <T> Optional<Throwable> run(Handler<T> function, T value) {
    try {
      thread = Thread.currentThread();
      // Set this before checking, so that a signal will either make the check fail or interrupt us.
      isInFunction = true;
      check();
      wasCalled = true;
      function.handle(value);
      return Optional.empty();
    } catch (Throwable e) {
      return Optional.of(e);
    } finally {
      isInFunction = false;
      // This waits for any signal that's in progress, so no interrupt can arrive afterward.
      finish();
      Thread.interrupted();
    }
  }

  /** Calls {@link #expire} after {@code limit}, unless the holder has stopped by then. */
  void limit(Duration limit, String reason) {
    core.background.after(limit, stopped, () -> expire(reason));
  }

  /** Signals a loss, and releases the hold if the holder then takes too long to stop. */
  void expire(String reason) {
    lose(reason);
    core.background.after(session.lifetime().timeToStop, stopped, this::release);
  }

  /** Signals the holder and marks its work as unprotected. This doesn't release the hold. */
  synchronized void lose(String reason) {
    if (!isFinished && lossReason == null) {
      lossReason = reason;
      signal(reason);
      // A slow log appender must not keep us from signaling the next holder promptly.
      core.background.execute(() -> reportLoss(lossException(reason)));
    }
  }

  /** Tells the holder to stop. */
  synchronized void signal(String reason) {
    boolean isFirst = !isFinished && signalled.complete(reason);
    ended.fire();
    if (isInFunction) {
      thread.interrupt();
      if (isFirst) {
        core.background.after(session.lifetime().timeToStop, stopped, this::warnIfRunning);
      }
    }
  }

  /**
   * Waits for any signal that's in progress, and then clears the interrupt that the signal caused.
   * This only has an effect on the function's own thread.
   */
  synchronized void clearInterrupt() {
    if (ended.isFired() && thread == Thread.currentThread()) {
      Thread.interrupted();
    }
  }

  /** Marks the work as done, so that nothing that happens later counts as a loss. */
  synchronized void finish() {
    isFinished = true;
    ended.fire();
  }

  void warnIfRunning() {
    if (isInFunction || !isFinished) {
      LOG.warn("The holder of {} is still running after being told to stop", this);
    }
  }

  @Override
  public String toString() {
    return resource.toString();
  }

  private LockLostException lossException(String reason) {
    return new LockLostException("lost " + this + ": " + reason);
  }
}
