package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import quorate.HeldLocks;
import quorate.LockLostException;
import quorate.LockOptions;

/** Acquires locks, permits and leaderships. Each call makes a claim of its own. */
final class Locks {
  /** All SDKs use this order. That of {@code String} differs, because it compares UTF-16. */
  private static final Comparator<Target> UTF_8_ORDER =
      Comparator.comparing(
          target -> target.resource().name().getBytes(UTF_8), Arrays::compareUnsigned);

  /** The claims that the program has got and not released. A drain waits for them. */
  final Set<Claim> handedOut = ConcurrentHashMap.newKeySet();

  /** A future for each acquisition, until it has handed its claim out or has withdrawn it. */
  final Set<CompletableFuture<Void>> acquisitions = ConcurrentHashMap.newKeySet();

  private final Core core;
  private final Gates gates = new Gates();

  Locks(Core core) {
    this.core = core;
  }

  DefaultHeld acquire(Target target, LockOptions options) {
    return acquire(target, options, core.waitingCall(options.maxWait()));
  }

  DefaultHeld acquire(Target target, LockOptions options, Call call) {
    return new DefaultHeld(core.background, handOut(target, options, call), options.holdAtMost());
  }

  HeldLocks acquireAll(Collection<String> names, LockOptions options) {
    Arguments.require(!names.isEmpty(), "locks needs at least one name");
    List<Target> targets = names.stream().distinct().map(Target::lock).sorted(UTF_8_ORDER).toList();
    Call call = core.waitingCall(options.maxWait());
    List<Claim> claims = new ArrayList<>();
    try {
      while (claims.size() < targets.size()) {
        claims.add(handOut(targets.get(claims.size()), options, call));
        // An earlier lock can be lost while the call waits for a later one. Taking only that one
        // again would break the order that prevents deadlocks, so the call starts over.
        if (claims.size() == targets.size() && isAnyLost(claims)) {
          releaseAll(claims);
        }
      }
    } catch (RuntimeException | Error e) {
      releaseAll(claims);
      throw e;
    }
    Map<String, DefaultHeld> locks = new LinkedHashMap<>();
    for (Claim claim : claims) {
      locks.put(
          claim.resource.name(), new DefaultHeld(core.background, claim, options.holdAtMost()));
    }
    return new DefaultHeldLocks(locks);
  }

  /** Returns a granted claim. After a failure or an interrupt, it leaves none behind. */
  Claim claim(Target target, Map<String, ?> meta, Call call) {
    CompletableFuture<Void> ticket = gates.enter(target.resource());
    try {
      // A caller whose wait ends here still gets its last try.
      if (call.mayWait()) {
        call.await(ticket, call.waitEnd());
      }
      while (true) {
        Claim claim = new Claim(core, core.sessions.use(call), target);
        try {
          if (claim.acquire(meta, call)) {
            return claim;
          }
        } catch (RuntimeException | Error e) {
          claim.release();
          throw e;
        }
        claim.release();
      }
    } finally {
      gates.leave(target.resource(), ticket);
    }
  }

  boolean isHeldLocally(Resource resource) {
    return handedOut.stream().anyMatch(claim -> claim.resource.equals(resource));
  }

  private Claim handOut(Target target, LockOptions options, Call call) {
    if (options.holdAtMost() != null) {
      Arguments.positive(options.holdAtMost(), "holdAtMost");
    }
    CompletableFuture<Void> acquisition = new CompletableFuture<>();
    acquisitions.add(acquisition);
    try {
      Claim claim = claim(target, options.meta(), call);
      handedOut.add(claim);
      claim.vacated.thenRun(() -> handedOut.remove(claim));
      return claim;
    } finally {
      acquisitions.remove(acquisition);
      acquisition.complete(null);
    }
  }

  private static boolean isAnyLost(List<Claim> claims) {
    try {
      claims.forEach(Claim::check);
      return false;
    } catch (LockLostException e) {
      return true;
    }
  }

  private static void releaseAll(List<Claim> claims) {
    long end = Clock.now() + Call.RELEASE_WAIT_MS;
    claims.forEach(claim -> claim.release(end));
    claims.clear();
  }
}
