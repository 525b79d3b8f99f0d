package quorate.internal;

import java.util.Map;
import quorate.Held;
import quorate.LockOptions;
import quorate.ProblemException;
import quorate.Semaphore;

/** Implements a semaphore. Each client declares the limit when it first uses it. */
record DefaultSemaphore(Core core, Resource resource, int limit) implements Semaphore {
  DefaultSemaphore {
    Arguments.require(limit > 0, "limit must be positive");
  }

  @Override
  public Held acquire(int permits, LockOptions options) {
    Arguments.require(permits > 0, "permits must be positive");
    Call call = core.waitingCall(options.maxWait());
    var target = new Target(resource, Map.of("permits", permits));
    if (core.declaredLimits.getOrDefault(resource, 0) != limit) {
      declare(call);
    }
    while (true) {
      try {
        return core.locks.acquire(target, options, call);
      } catch (ProblemException e) {
        Transport.rethrowUnless(e, "semaphore-not-found");
      }
      declare(call);
    }
  }

  private void declare(Call call) {
    Request request = new Request("PUT", resource.path()).body(Map.of("declared_limit", limit));
    try {
      core.transport.send(request, call);
    } catch (ProblemException e) {
      if (e.status() != 400 && e.status() != 403) {
        throw e;
      }
      // The member runs 0.1, or we may use the semaphore but not change it.
      create(call);
    }
    core.declaredLimits.put(resource, limit);
  }

  private void create(Call call) {
    Request request = new Request("PUT", resource.path()).body(Map.of("limit", limit));
    try {
      core.transport.send(request.header("If-None-Match", "*"), call);
    } catch (ProblemException e) {
      Transport.rethrowUnless(e, "version-conflict");
    }
  }
}
