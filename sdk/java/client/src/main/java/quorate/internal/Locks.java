package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.HeldLocks;
import quorate.LockOptions;

/** Acquires locks, permits, and leaderships, using a separate claim for each call. */
final class Locks {
  /**
   * The order that all of the SDKs use. The natural order of {@code String} differs because it's
   * based on UTF-16.
   */
  private static final Comparator<Target> UTF_8_ORDER =
      Comparator.comparing(
          target -> target.resource().name().getBytes(UTF_8), Arrays::compareUnsigned);

  private static final Logger LOG = LoggerFactory.getLogger(Locks.class);

  private final Core core;
  private final Gates gates = new Gates();

  private volatile boolean hasLostPlace;

  Locks(Core core) {
    this.core = core;
  }

  DefaultHeld acquire(Target target, LockOptions options) {
    return acquire(target, options, core.waitingCall(options.maxWait()));
  }

  DefaultHeld acquire(Target target, LockOptions options, Call call) {
    return new DefaultHeld(claim(target, options, call), options.holdAtMost());
  }

  HeldLocks acquireAll(Collection<String> names, LockOptions options) {
    Arguments.require(!names.isEmpty(), "at least one lock name is required");
    List<Target> targets = names.stream().distinct().map(Target::lock).sorted(UTF_8_ORDER).toList();
    Call call = core.waitingCall(options.maxWait());
    List<Claim> claims = new ArrayList<>();
    try {
      while (claims.size() < targets.size()) {
        claims.add(claim(targets.get(claims.size()), options, call));
        // We may have lost an earlier lock while waiting for a later one. Reacquiring just that
        // lock would violate the order that prevents deadlocks, so we start over.
        if (claims.size() == targets.size() && claims.stream().anyMatch(Claim::isLost)) {
          releaseAll(claims);
        }
      }
    } catch (RuntimeException | Error e) {
      releaseAll(claims);
      throw e;
    }
    Map<String, DefaultHeld> locks = new LinkedHashMap<>();
    for (Claim claim : claims) {
      locks.put(claim.resource.name(), new DefaultHeld(claim, options.holdAtMost()));
    }
    return new DefaultHeldLocks(locks);
  }

  /** Returns a granted claim. If this fails or is interrupted, it leaves no claim behind. */
  Claim claim(Target target, LockOptions options, Call call) {
    if (options.holdAtMost() != null) {
      Arguments.positive(options.holdAtMost(), "holdAtMost");
    }
    // Make the drain wait until we've withdrawn the claim. Otherwise, the claim could block other
    // clients until the session expires.
    CompletableFuture<Void> acquisition = new CompletableFuture<>();
    core.track(new Work(acquisition, List.of()));
    CompletableFuture<Void> ticket = gates.enter(target.resource());
    try {
      // A caller whose wait runs out here still gets one last try.
      if (call.mayWait() && !ticket.isDone()) {
        warnIfNested(target.resource());
        call.await(ticket, call.waitEnd());
      }
      return claimUntilGranted(target, options, call);
    } finally {
      gates.leave(target.resource(), ticket);
      acquisition.complete(null);
    }
  }

  /** Returns whether a cut stream has ever cost this client its place in a queue. */
  boolean hasLostPlace() {
    return hasLostPlace;
  }

  Stream<Hold> holdsOf(Resource resource) {
    return core.sessions.holds().filter(hold -> hold.resource.equals(resource));
  }

  /**
   * If this thread is about to wait for something that it has already acquired, logs a warning and
   * returns true. That isn't an error, because the thread may have passed the handle on.
   */
  boolean warnIfNested(Resource resource) {
    boolean isNested = holdsOf(resource).anyMatch(hold -> hold.thread == Thread.currentThread());
    if (isNested) {
      var stack = new Throwable("nested acquire call");
      LOG.warn("Waiting for {}, which this thread already acquired", resource, stack);
    }
    return isNested;
  }

  /** Starts over with a new claim whenever one is lost before it's granted. */
  private Claim claimUntilGranted(Target target, LockOptions options, Call call) {
    Claim claim = null;
    try {
      while (true) {
        claim = new Claim(core, core.sessions.use(call), target);
        if (claim.acquire(options.meta(), call)) {
          return claim;
        }
        if (claim.hasLostPlace()) {
          hasLostPlace = true;
          // Do this before the release, whose round trip gives the member time to notice.
          // Otherwise, it could withdraw our next claim as well.
          claim.session.stream.stopWithdrawing();
        }
        claim.release();
      }
    } catch (RuntimeException | Error e) {
      if (claim != null) {
        claim.release();
      }
      throw e;
    } finally {
      if (claim != null) {
        // The next caller may start waiting right away, so we can't leave this to the next tick.
        claim.session.stream.closeUnneeded();
      }
    }
  }

  private static void releaseAll(List<Claim> claims) {
    long end = Clock.now() + Call.RELEASE_WAIT_MS;
    claims.forEach(claim -> claim.release(end));
    claims.clear();
  }
}
