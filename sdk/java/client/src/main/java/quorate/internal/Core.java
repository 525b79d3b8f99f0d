package quorate.internal;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import quorate.ClosedException;

/** Holds the state that a client's recipes share, and shuts everything down in the right order. */
final class Core {
  /** The options that still matter after the client has been built. */
  record Options(String name, Duration ttl, Duration timeout, Path sessionDir) {
    Json sessionBody() {
      return new Json().put("name", name).put("ttl", Clock.format(ttl));
    }
  }

  /** Fires when the drain starts. */
  final Signal closing = new Signal();

  /** Fires when the drain has finished. */
  final Signal drained = new Signal();

  /** Fires when the client can no longer be used. */
  final Signal closed = new Signal();

  /** Fires once the client is closed and has no more releases to send. */
  final Signal disconnected = new Signal();

  final Options options;
  final Background background;
  final Transport transport;
  final Sessions sessions = new Sessions(this);
  final Locks locks = new Locks(this);
  final Set<DefaultSettings<?>> settings = ConcurrentHashMap.newKeySet();

  /** Null if the client doesn't have one. */
  final SessionDirectory sessionDirectory;

  /** The limit that this client last declared for each semaphore. */
  final Map<Resource, Integer> declaredLimits = new ConcurrentHashMap<>();

  /** The worker whose handler is running on this thread. */
  final ThreadLocal<DefaultWorker> currentWorker = new ThreadLocal<>();

  /** Workers, acquisitions, and any work that the application has added to the drain. */
  private final Set<Work> pending = ConcurrentHashMap.newKeySet();

  Core(
      Options options,
      Endpoints endpoints,
      SSLContext tls,
      Credentials credentials,
      Kernel kernel,
      Background background) {
    this.options = options;
    this.background = background;
    sessionDirectory =
        options.sessionDir == null ? null : new SessionDirectory(this, kernel, options.sessionDir);
    var connections = new Connections(tls, background, disconnected);
    transport = new Transport(endpoints, connections, credentials, background);
    if (endpoints.isInOrder) {
      var failback = new Failback(endpoints, connections, Call.until(closing));
      background.execute(
          () -> background.repeat(closing, background.reporter("Failback"), failback));
    }
    if (sessionDirectory != null) {
      DeathWatch.start(this);
    }
  }

  /** Returns a call that uses the client's timeout and is allowed to complete during the drain. */
  Call call() {
    return call(closed);
  }

  Call call(Signal stop) {
    return Call.within(Clock.millis(options.timeout), stop);
  }

  /**
   * Returns a call that waits for other clients. Unless a handler made the call, the drain cancels
   * it.
   */
  Call waitingCall(Duration maxWait) {
    Call call = Call.waiting(maxWait, currentWorker.get() == null ? closing : closed);
    call.check();
    return call;
  }

  /** Returns a stop signal for new background work. */
  Signal newStopSignal() {
    if (closing.isFired()) {
      throw new ClosedException();
    }
    return closing.child();
  }

  /** Makes a call that consists of a single request. */
  Json send(Request request) {
    return transport.send(request, call()).document();
  }

  void track(Work work) {
    pending.add(work);
    work.done().whenComplete((result, error) -> pending.remove(work));
  }

  void includeInDrain(CompletableFuture<?> done) {
    Work work = new Work(done, List.of(Thread.currentThread()));
    // Track the work before checking, so that a drain starting right now can't miss it.
    track(work);
    if (closing.isFired() && currentWorker.get() == null) {
      pending.remove(work);
      throw new ClosedException();
    }
  }

  void close(Duration drain) {
    if (currentWorker.get() != null) {
      throw new IllegalStateException(
          "can't close the client from one of its own handlers, because that would deadlock");
    }
    long drainEnd = Clock.after(drain);
    if (closed.isFired()) {
      // Spring closes the client twice. If any holders outlasted the first drain, we don't wait for
      // them again.
      return;
    }
    long closingSince = Clock.now();
    closing.fire();
    forEachWork(work -> work.drain(drainEnd));
    // An interrupt cuts the drain short, but other clients still shouldn't have to wait out the
    // TTL.
    boolean wasInterrupted = Thread.interrupted();
    // Close these in parallel, because during an outage each one just waits for its timeout.
    settings.stream()
        .map(each -> background.start(() -> each.close(closingSince)))
        .toList()
        .forEach(CompletableFuture::join);
    drained.fire();
    sessions.close();
    List<Hold> left = awaitReleases(Clock.now() + Call.RELEASE_WAIT_MS);
    left.forEach(Hold::warnIfRunning);
    closed.fire();
    if (left.isEmpty()) {
      disconnected.fire();
    } else {
      // A holder that stops before its session expires can still release what it holds.
      background.start(() -> awaitReleases(Clock.after(options.ttl))).thenRun(disconnected::fire);
    }
    if (wasInterrupted) {
      Thread.currentThread().interrupt();
    }
  }

  /**
   * Waits until {@code end} for holders to stop, and then waits for session deletions. Returns the
   * holds that remain.
   */
  private List<Hold> awaitReleases(long end) {
    forEachWork(work -> Call.awaitQuietly(work.done(), end));
    List<Hold> left = sessions.holds().toList();
    Call.awaitQuietly(sessions.pendingDeletions(), Clock.now() + Session.DELETION_WAIT_MS);
    return left;
  }

  /**
   * Waits for each piece of work. Holds come last, because the other work may still add new holds.
   */
  private void forEachWork(Consumer<Work> wait) {
    pending.forEach(wait);
    sessions.holds().forEach(hold -> wait.accept(new Work(hold.stopped, List.of(hold.thread))));
  }
}
