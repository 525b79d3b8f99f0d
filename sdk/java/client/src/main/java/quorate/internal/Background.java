package quorate.internal;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ClosedException;
import quorate.ConnectionState;

/**
 * Manages the client's threads and delivers its notifications to the application. Idle threads exit
 * automatically.
 */
final class Background implements Executor {
  /** The granularity of timeouts and aborts. */
  private static final long TICK_MS = 50;

  private static final long BACKOFF_MAX_MS = 5000;
  private static final long IDLE_SECONDS = 10;
  private static final Logger LOG = LoggerFactory.getLogger(Background.class);

  private final ThreadFactory factory = Thread.ofPlatform().name("quorate-", 1).daemon().factory();
  private final Executor threads = Executors.newCachedThreadPool(factory);
  private final Executor stateThread =
      new ThreadPoolExecutor(
          0, 1, IDLE_SECONDS, TimeUnit.SECONDS, new LinkedBlockingQueue<>(), factory);
  private final ScheduledThreadPoolExecutor timer = new ScheduledThreadPoolExecutor(1, factory);
  private final Consumer<ConnectionState> onState;
  private final Consumer<Throwable> onError;
  private ConnectionState state;

  Background(Consumer<ConnectionState> onState, Consumer<Throwable> onError) {
    this.onState = onState;
    this.onError = onError;
    timer.setRemoveOnCancelPolicy(true);
    timer.setKeepAliveTime(IDLE_SECONDS, TimeUnit.SECONDS);
    timer.allowCoreThreadTimeOut(true);
  }

  @Override
  public void execute(Runnable task) {
    threads.execute(() -> runLogged(task));
  }

  /** Runs a task on another thread. The future completes whether the task returns or throws. */
  CompletableFuture<Void> start(Runnable task) {
    return CompletableFuture.runAsync(() -> runLogged(task), threads);
  }

  /** Runs a task after a delay, unless {@code done} completes first. */
  void after(Duration delay, CompletableFuture<?> done, Runnable task) {
    Future<?> timeout =
        timer.schedule(() -> execute(task), Clock.millis(delay), TimeUnit.MILLISECONDS);
    done.thenRun(() -> timeout.cancel(false));
  }

  /** Runs a task on every tick until {@code stop} fires. The task must not block. */
  void eachTick(Signal stop, Runnable task) {
    Future<?> ticks =
        timer.scheduleWithFixedDelay(
            () -> runLogged(task), TICK_MS, TICK_MS, TimeUnit.MILLISECONDS);
    stop.listen(() -> ticks.cancel(false));
  }

  /**
   * Runs a step repeatedly on the calling thread until {@code stop} fires, reporting each error and
   * backing off after it.
   */
  void repeat(Signal stop, Consumer<Throwable> reporter, Runnable step) {
    while (!stop.isFired()) {
      retry(stop, reporter, step);
    }
  }

  /** Retries a step on the calling thread until it succeeds or {@code stop} fires. */
  void retry(Signal stop, Consumer<Throwable> reporter, Runnable step) {
    Backoff backoff = new Backoff(BACKOFF_MAX_MS);
    for (long delayMs = 0; !stop.isFired(); delayMs = backoff.nextMs()) {
      // Application code may have left the interrupt flag set.
      Thread.interrupted();
      try {
        Call.until(stop).sleep(delayMs);
        step.run();
        return;
      } catch (RuntimeException | Error e) {
        if (!(e instanceof ClosedException && stop.isFired())) {
          reporter.accept(e);
        }
      }
    }
  }

  /** Returns a function that logs an activity's errors and passes them to the client's listener. */
  Consumer<Throwable> reporter(String activity) {
    return reporter(activity, null);
  }

  /**
   * Returns a function that logs an activity's errors and passes them to {@code listener}, or to
   * the client's listener if that's null.
   */
  Consumer<Throwable> reporter(String activity, Consumer<Throwable> listener) {
    return error -> {
      LOG.warn("{} failed", activity, error);
      execute(() -> Objects.requireNonNullElse(listener, onError).accept(error));
    };
  }

  synchronized void setState(ConnectionState next) {
    if (state != next) {
      state = next;
      stateThread.execute(() -> runLogged(() -> onState.accept(next)));
    }
  }

  private static void runLogged(Runnable task) {
    try {
      task.run();
    } catch (RuntimeException | Error e) {
      LOG.warn("Uncaught exception in a listener or background task", e);
    }
  }
}
