package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import quorate.ClosedException;
import quorate.Election;
import quorate.Handler;
import quorate.HealthCheck;
import quorate.Held;
import quorate.LockLostException;
import quorate.LockOptions;
import quorate.QuorateException;
import quorate.Subscription;
import quorate.Worker;

/** Implements an election. A candidacy is a claim, just like a claim on a lock. */
record DefaultElection(Core core, Resource resource) implements Election {
  /** Prevents a flood of requests to the cluster if the leader's function returns immediately. */
  private static final long BETWEEN_TERMS_MS = 100;

  @Override
  public Held campaign(String value, Duration maxWait) {
    return awaitTerm(candidacy(value), core.waitingCall(maxWait), core.closing);
  }

  @Override
  public Worker run(String value, Handler<Term> lead, HealthCheck health) {
    Objects.requireNonNull(lead);
    Target candidacy = candidacy(value);
    DefaultWorker worker = new DefaultWorker(core);
    Consumer<Throwable> reporter = core.background.reporter("Campaign for " + resource);
    var terms = new Terms(worker, candidacy, lead, health);
    return worker.start(() -> core.background.repeat(worker.stopping, reporter, terms::runNext));
  }

  @Override
  public Optional<Leader> leader() {
    return leaderOf(core.send(new Request("GET", resource.path())).object("leader"));
  }

  @Override
  public Subscription<Optional<Leader>> observe() {
    return EventStream.of(
        core, resource, Set.of("leader", "proclaimed", "no-leader"), DefaultElection::leaderOf);
  }

  private Target candidacy(String value) {
    return new Target(resource, Map.of("value", value));
  }

  /**
   * Waits to become the leader. A leader's work never finishes, so we signal the leader as soon as
   * the drain starts.
   */
  private DefaultTerm awaitTerm(Target candidacy, Call call, Signal draining) {
    Claim claim = core.locks.claim(candidacy, LockOptions.DEFAULT, call);
    claim.stopped.thenRun(draining.listen(() -> claim.signal("the leader was asked to stop")));
    return new DefaultTerm(claim);
  }

  private static boolean isCausedBySignal(Throwable error) {
    return error instanceof InterruptedException
        || error instanceof CancellationException
        || error instanceof LockLostException;
  }

  private static Optional<Leader> leaderOf(Json leader) {
    if (!leader.has("token")) {
      return Optional.empty();
    }
    return Optional.of(
        new Leader(new String(leader.value(), UTF_8), leader.text("name"), leader.number("token")));
  }

  /** Runs a candidate's terms, one after another. */
  private final class Terms {
    private final DefaultWorker worker;
    private final Target candidacy;
    private final Handler<Term> lead;
    private final HealthCheck health;

    /** Completes when the previous term's health checks allow another campaign. */
    private CompletableFuture<Void> checksEnded = CompletableFuture.completedFuture(null);

    Terms(DefaultWorker worker, Target candidacy, Handler<Term> lead, HealthCheck health) {
      this.worker = worker;
      this.candidacy = candidacy;
      this.lead = lead;
      this.health = health;
    }

    void runNext() {
      Call call = Call.until(worker.stopping);
      call.await(checksEnded, Clock.NEVER);
      DefaultTerm term = awaitTerm(candidacy, call, worker.stopping);
      if (health != null) {
        checksEnded = new LeaderHealth(term.claim, health, worker.stopping).start();
      }
      Optional<Throwable> failure = worker.call(term.claim, lead, term);
      term.claim.release();
      boolean wasSignalled = term.lost().toCompletableFuture().isDone();
      if (failure.isPresent() && !(wasSignalled && isCausedBySignal(failure.get()))) {
        throw new QuorateException("leader task failed: " + failure.get(), failure.get());
      }
      call.sleep(BETWEEN_TERMS_MS);
    }
  }

  private static final class DefaultTerm extends DefaultHeld implements Term {
    DefaultTerm(Claim claim) {
      super(claim, null);
    }

    @Override
    public boolean awaitEnd(Duration maxWait) {
      try {
        Call.until(claim.ended).sleep(Clock.after(maxWait) - Clock.now());
        check();
        return false;
      } catch (ClosedException | LockLostException | CancellationException e) {
        // The return value already tells the leader to stop, and leaving the interrupt set would
        // only break its final writes.
        claim.clearInterrupt();
        return true;
      }
    }
  }
}
