package quorate.internal;

import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import quorate.ProblemException;

/** Tells the cluster what became of the newest release, once in each session. */
final class ConfigReports implements Runnable {
  private record Report(long version, String status, String error) {}

  private static final long OWN_NAME_RETRY_MS = 1000;

  private final Core core;
  private final Config configuration;
  private final Map<String, String> labels;
  private final Signal stop;
  private volatile Report newest;
  private volatile CompletableFuture<Void> changed = new CompletableFuture<>();
  private volatile String name;
  private Session session;
  private Runnable removeListener = () -> {};

  /** Reports as {@code name-2} while the name is taken. Only its end removes that entry. */
  private Session standIn;

  private int standInNumber;

  /** Until then, the name may still belong to this program's previous session. */
  private long ownNameRetryEnd;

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
    newest = new Report(version, "applied", null);
    changed.complete(null);
  }

  void failed(long version, String error) {
    newest = new Report(version, "failed", "%.1000s".formatted(error));
    changed.complete(null);
  }

  @Override
  public void run() {
    core.background.repeat(stop, reporter(), this::sendAndWait);
    leave();
  }

  /** Tries briefly to send the newest report, in place of {@link #run}. */
  void flush() {
    try {
      send(Call.within(Call.BRIEF_MS, stop));
    } catch (RuntimeException e) {
      reporter().accept(e);
    } finally {
      leave();
    }
  }

  private void sendAndWait() {
    Call call = Call.until(stop);
    changed = new CompletableFuture<>();
    try {
      send(call);
    } catch (ProblemException e) {
      if (e.status() != 403 || e.code().isEmpty()) {
        throw e;
      }
      // A client may have the right to read only. It tries again with the next release.
      reporter().accept(e);
    }
    boolean wantsOwnName = standIn != null && Clock.now() < ownNameRetryEnd;
    call.await(changed, wantsOwnName ? Clock.now() + OWN_NAME_RETRY_MS : Clock.NEVER);
  }

  private void send(Call call) {
    if (newest == null) {
      return;
    }
    if (session == null || !session.isAlive()) {
      session = core.sessions.use(this, call);
      removeListener = session.ended.listen(() -> changed.complete(null));
      ownNameRetryEnd = Clock.after(core.options.ttl()) + OWN_NAME_RETRY_MS;
    }
    boolean triesOwnName = standIn == null || Clock.now() < ownNameRetryEnd;
    if (triesOwnName && trySend(session, core.options.name(), call)) {
      endStandIn();
    } else {
      sendAsStandIn(call);
    }
  }

  private void sendAsStandIn(Call call) {
    if (standIn == null || !standIn.isAlive()) {
      standIn = core.sessions.openPrivate(call);
      standIn.ended.listen(() -> changed.complete(null));
      standInNumber = 2;
    }
    while (!trySend(standIn, core.options.name() + "-" + standInNumber, call)) {
      standInNumber++;
    }
  }

  private void endStandIn() {
    if (standIn != null) {
      standIn.end("the stand-in name is not needed");
      standIn = null;
    }
  }

  /** Returns false if another session has this name. */
  private boolean trySend(Session owner, String client, Call call) {
    Report report = newest;
    Json body =
        new Json()
            .put("session", owner.id)
            .put("labels", labels)
            .put("version", report.version)
            .put("status", report.status)
            .put("error", report.error);
    try {
      owner.send(configuration.report(client, body), call);
      name = client;
      return true;
    } catch (ProblemException e) {
      if (!e.code().equals("client-conflict")) {
        throw e;
      }
      return false;
    }
  }

  private void leave() {
    endStandIn();
    removeListener.run();
    if (session != null) {
      session.leave(this);
    }
  }

  private Consumer<Throwable> reporter() {
    return core.background.reporter("The report on " + configuration.path());
  }
}
