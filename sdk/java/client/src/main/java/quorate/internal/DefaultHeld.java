package quorate.internal;

import java.time.Duration;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.atomic.AtomicBoolean;
import quorate.Held;

/** The sole owner of a granted claim. It isn't tied to any thread. */
class DefaultHeld implements Held {
  private static final String OVERDUE = "the holdAtMost limit was reached";

  final Claim claim;

  private final Duration holdAtMost;
  private final Moment since;
  private final AtomicBoolean isClosed = new AtomicBoolean();

  /** Starts the hold. A null {@code holdAtMost} means there's no limit. */
  DefaultHeld(Claim claim, Duration holdAtMost) {
    this.claim = claim;
    this.holdAtMost = holdAtMost;
    since = holdAtMost == null ? null : Moment.now();
    if (holdAtMost != null) {
      claim.limit(holdAtMost, OVERDUE);
    }
  }

  @Override
  public long token() {
    return claim.createRevision();
  }

  @Override
  public void check() {
    loseIfOverdue();
    claim.check();
  }

  @Override
  public CompletionStage<String> lost() {
    return claim.lost();
  }

  @Override
  public String fence() {
    Resource resource = claim.resource;
    if (!resource.isElection() && !resource.kind().equals("locks")) {
      throw new UnsupportedOperationException(
          "only a plain lock or an election leadership can fence a write");
    }
    String kind = resource.isElection() ? ";kind=\"election\"" : "";
    String name = Resource.displayString(resource.name());
    return name + kind + ";ns=\"" + claim.namespace() + "\";token=" + token();
  }

  @Override
  public void close() {
    close(Clock.now() + Call.RELEASE_WAIT_MS);
  }

  /** Closes the handle, waiting for a member only until {@code end}. */
  void close(long end) {
    if (isClosed.getAndSet(true)) {
      return;
    }
    try {
      loseIfOverdue();
      claim.checkNotLost();
    } finally {
      claim.release(end);
    }
  }

  /**
   * Checks the time limit directly, since the timer fires late after a pause or a system suspend.
   */
  private void loseIfOverdue() {
    if (holdAtMost != null && Moment.now().millisSince(since) >= Clock.millis(holdAtMost)) {
      claim.lose(OVERDUE);
    }
  }
}
