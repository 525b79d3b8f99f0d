package quorate.internal;

import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import quorate.ProblemException;

/**
 * Tells the cluster what became of the newest release, once in each session.
 *
 * <p>Another session can have the client's name. If that is this service before a restart, it ends
 * within a TTL. So only a conflict that outlasts two TTLs makes the client take {@code name-2}.
 */
final class ConfigReports implements Runnable {
  /** The error is null after a success. A member's response completes {@code settled}. */
  private record Report(long version, String error, CompletableFuture<Void> settled) {
    Report(long version, String error) {
      this(version, error, new CompletableFuture<>());
    }
  }

  private static final long NAME_RETRY_MS = 1000;

  private final Core core;
  private final Config configuration;
  private final Map<String, String> labels;
  private final Signal stop;
  private final AtomicReference<Report> newest = new AtomicReference<>();
  private volatile CompletableFuture<Void> changed = new CompletableFuture<>();
  private volatile String name;
  private Session session;
  private Runnable removeListener = () -> {};

  ConfigReports(Core core, Config configuration, Map<String, String> labels, Signal stop) {
    this.core = core;
    this.configuration = configuration;
    this.labels = labels;
    this.stop = stop;
    name = core.options.name();
  }

  /** Returns the name under which rollouts know this client. */
  String name() {
    return name;
  }

  void applied(long version) {
    newest.set(new Report(version, null));
    changed.complete(null);
  }

  void failed(long version, String error) {
    newest.set(new Report(version, "%.1000s".formatted(error)));
    changed.complete(null);
  }

  @Override
  public void run() {
    core.background.repeat(stop, reporter(), this::sendAndWait);
    leave();
  }

  /** Waits briefly until a member has responded to the newest report. */
  void flush() {
    Report report = newest.get();
    if (report != null && !stop.isFired()) {
      Call.awaitCleanup(report.settled, Clock.now() + Call.BRIEF_MS);
    }
  }

  private void sendAndWait() {
    Call call = Call.until(stop);
    changed = new CompletableFuture<>();
    try {
      send(call);
    } catch (ProblemException e) {
      newest.get().settled.complete(null);
      if (e.status() != 403 || e.code().isEmpty()) {
        throw e;
      }
      // A client may have the right to read only. It tries again with the next release.
      reporter().accept(e);
    }
    call.await(changed, Clock.NEVER);
  }

  private void send(Call call) {
    if (newest.get() == null) {
      return;
    }
    if (session == null || !session.isAlive()) {
      session = core.sessions.use(this, call);
      removeListener = session.ended.listen(this::onSessionEnd);
    }
    long limit = Clock.after(core.options.ttl().multipliedBy(2));
    String candidate = name;
    int number = 1;
    while (!trySend(candidate, call)) {
      if (Clock.now() < limit) {
        call.sleep(NAME_RETRY_MS);
      } else {
        number++;
        candidate = core.options.name() + "-" + number;
      }
    }
    name = candidate;
  }

  private void onSessionEnd() {
    newest.updateAndGet(report -> new Report(report.version, report.error));
    changed.complete(null);
  }

  /** Returns false if another session has this name. */
  private boolean trySend(String client, Call call) {
    Report report = newest.get();
    Json body =
        new Json()
            .put("session", session.id)
            .put("labels", labels)
            .put("version", report.version)
            .put("status", report.error == null ? "applied" : "failed")
            .put("error", report.error);
    try {
      session.send(configuration.report(client, body), call);
      return true;
    } catch (ProblemException e) {
      if (!e.code().equals("client-conflict")) {
        throw e;
      }
      return false;
    } finally {
      report.settled.complete(null);
    }
  }

  private void leave() {
    removeListener.run();
    if (session != null) {
      session.leave(this);
    }
  }

  private Consumer<Throwable> reporter() {
    return core.background.reporter("The report on " + configuration.path());
  }
}
