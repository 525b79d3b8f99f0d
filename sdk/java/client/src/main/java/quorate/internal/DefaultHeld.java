package quorate.internal;

import java.time.Duration;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.atomic.AtomicBoolean;
import quorate.Held;

/** The only owner of a granted claim. It belongs to no thread. */
class DefaultHeld implements Held {
  private final Claim claim;
  private final Duration holdAtMost;
  private final Moment since;
  private final AtomicBoolean isClosed = new AtomicBoolean();

  /** Begins the hold. {@code holdAtMost} is null for no limit. */
  DefaultHeld(Background background, Claim claim, Duration holdAtMost) {
    this.claim = claim;
    this.holdAtMost = holdAtMost;
    since = holdAtMost == null ? null : Moment.now();
    if (holdAtMost != null) {
      background.after(holdAtMost, claim.vacated, this::evict);
    }
  }

  @Override
  public long token() {
    return claim.createRevision();
  }

  @Override
  public void check() {
    // After a pause or a suspension, the timer is late.
    if (holdAtMost != null && Moment.now().millisSince(since) >= holdAtMost.toMillis()) {
      evict();
    }
    claim.check();
  }

  @Override
  public CompletionStage<String> lost() {
    return claim.lost.minimalCompletionStage();
  }

  @Override
  public String fence() {
    Resource resource = claim.resource;
    if (!resource.isElection() && !resource.kind().equals("locks")) {
      throw new UnsupportedOperationException("only a lock or a leadership can fence a write");
    }
    String kind = resource.isElection() ? ";kind=\"election\"" : "";
    String name = Resource.encode(resource.name());
    return "%\"" + name + "\"" + kind + ";ns=\"" + claim.namespace() + "\";token=" + token();
  }

  @Override
  public void close() {
    close(Clock.now() + Call.RELEASE_WAIT_MS);
  }

  /** Waits for a member until {@code end} at most. */
  void close(long end) {
    if (isClosed.getAndSet(true)) {
      return;
    }
    try {
      check();
    } finally {
      claim.release(end);
    }
  }

  private void evict() {
    claim.evict("holdAtMost has passed");
  }
}
