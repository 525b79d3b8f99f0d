package quorate.internal;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import quorate.Handler;
import quorate.Worker;

/** The life cycle of background work with handlers: it runs, drains, and is cancelled at last. */
final class DefaultWorker implements Worker {
  /** Fires when the worker must take no new work. */
  final Signal stopping;

  /** Fires when the drain is over. */
  final Signal cancelled = new Signal();

  final CompletableFuture<Void> done = new CompletableFuture<>();

  private final Core core;

  DefaultWorker(Core core) {
    this.core = core;
    stopping = core.newStopSignal();
  }

  /** Runs the work in the background. It must return when it has drained. */
  Worker start(Runnable work) {
    core.workers.add(this);
    core.background
        .start(work)
        .thenRun(
            () -> {
              core.workers.remove(this);
              done.complete(null);
            });
    return this;
  }

  /**
   * Calls a handler in this thread, and interrupts it if {@code cancel} fires. Returns its failure.
   */
  <T> Optional<Throwable> call(Handler<T> handler, T value, Signal cancel) {
    // FutureTask makes sure that no interrupt arrives after the handler has ended.
    FutureTask<Void> task =
        new FutureTask<>(
            () -> {
              handler.handle(value);
              return null;
            });
    Runnable removeListener = cancel.listen(() -> task.cancel(true));
    core.currentWorker.set(this);
    task.run();
    core.currentWorker.remove();
    removeListener.run();
    Thread.interrupted();
    try {
      task.get();
      return Optional.empty();
    } catch (ExecutionException e) {
      return Optional.of(e.getCause());
    } catch (CancellationException | InterruptedException e) {
      return Optional.of(e);
    }
  }

  @Override
  public boolean stop(Duration drain) {
    long drainEnd = Clock.after(drain);
    stopping.fire();
    if (core.currentWorker.get() == this) {
      return false;
    }
    if (Call.awaitQuietly(done, drainEnd)) {
      return true;
    }
    cancelled.fire();
    Call.awaitQuietly(done, Clock.now() + Call.RELEASE_WAIT_MS);
    return false;
  }
}
