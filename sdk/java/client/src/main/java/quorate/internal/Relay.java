package quorate.internal;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.SocketTimeoutException;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Performs a connection's blocking I/O on another thread, so that the caller can stop waiting and
 * still leave the connection open. Otherwise, the only ways out of a read are to close the socket
 * or to time out, and HttpClient closes the socket after a timeout too.
 */
final class Relay {
  private final Executor threads;

  /** Completes when the latest step has returned, even if nobody is waiting for it anymore. */
  private CompletableFuture<Void> idle = CompletableFuture.completedFuture(null);

  private Future<?> current = idle;
  private boolean isDetached;

  Relay(Executor threads) {
    this.threads = threads;
  }

  /** Runs a step and returns its result. The step keeps running if the wait ends early. */
  <T> T await(Callable<T> step, long timeoutMs) throws IOException {
    try {
      return submit(step).get(timeoutMs, TimeUnit.MILLISECONDS);
    } catch (TimeoutException e) {
      throw new SocketTimeoutException("no data within " + timeoutMs + " ms");
    } catch (CancellationException e) {
      throw new InterruptedIOException("the client stopped reading the stream");
    } catch (InterruptedException e) {
      throw Call.interrupted();
    } catch (ExecutionException e) {
      throw e.getCause() instanceof IOException failure ? failure : new IOException(e.getCause());
    }
  }

  /** Fails the current wait and all later ones, and runs {@code last} after the current step. */
  synchronized CompletableFuture<Void> detach(Runnable last) {
    isDetached = true;
    current.cancel(false);
    return idle.thenRunAsync(last, threads);
  }

  private synchronized <T> Future<T> submit(Callable<T> step) {
    if (isDetached) {
      throw new CancellationException();
    }
    var task = new FutureTask<>(step);
    current = task;
    idle = idle.thenRunAsync(task, threads);
    return task;
  }
}
