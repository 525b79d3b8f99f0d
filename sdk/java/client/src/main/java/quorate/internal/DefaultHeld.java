package quorate.internal;

import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import quorate.Held;

/** A handle for a granted claim. A reentrant lock has several, and the last one releases. */
final class DefaultHeld implements Held {
  final Target target;
  final Claim claim;

  private final AtomicInteger handles;
  private final AtomicBoolean isClosed = new AtomicBoolean();

  DefaultHeld(Target target, Claim claim) {
    this(target, claim, new AtomicInteger(1));
  }

  private DefaultHeld(Target target, Claim claim, AtomicInteger handles) {
    this.target = target;
    this.claim = claim;
    this.handles = handles;
  }

  /** Returns another handle, unless another thread has just closed the last one. */
  Optional<DefaultHeld> reenter() {
    claim.check();
    int count = handles.updateAndGet(open -> open == 0 ? 0 : open + 1);
    return count == 0 ? Optional.empty() : Optional.of(new DefaultHeld(target, claim, handles));
  }

  boolean hasEnded() {
    return handles.get() == 0 || claim.hasEnded();
  }

  @Override
  public long token() {
    return claim.token();
  }

  @Override
  public void check() {
    claim.check();
  }

  @Override
  public CompletionStage<String> lost() {
    return claim.lost.minimalCompletionStage();
  }

  @Override
  public void onReleaseRequest(Consumer<String> listener) {
    claim.addReleaseListener(Objects.requireNonNull(listener));
  }

  @Override
  public String fence() {
    if (target.mode() != Target.Mode.EXCLUSIVE) {
      throw new UnsupportedOperationException("only a lock or a leadership can fence a write");
    }
    String kind = target.resource().isElection() ? ";kind=\"election\"" : "";
    // The locks of a set are held and lost together, so one stands for all.
    String name = Resource.encode(target.gates().get(0).name());
    return "%\"" + name + "\"" + kind + ";ns=\"" + claim.namespace() + "\";token=" + token();
  }

  @Override
  public void close() {
    if (isClosed.getAndSet(true)) {
      return;
    }
    try {
      claim.check();
    } finally {
      if (handles.decrementAndGet() == 0) {
        claim.release();
      }
    }
  }
}
