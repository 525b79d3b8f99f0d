package quorate.shedlock;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.net.URLEncoder;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.Utils;
import quorate.LockHeldException;
import quorate.ProblemException;
import quorate.Quorate;
import quorate.Response;
import quorate.UnavailableException;

/**
 * Provides ShedLock locks in a client's namespace.
 *
 * <p>ShedLock guarantees that a lock stays held until {@code lockAtMostFor} even if its process
 * dies, so each lock gets its own session, with no keepalives. The cluster rounds TTLs up to whole
 * seconds and enforces a minimum, so we use a timer to release the lock at {@code lockAtLeastFor}.
 *
 * <p>Locks aren't reentrant: while one is held, {@link #lock} returns empty, even on the holder's
 * thread. Any thread may unlock it. When the client drains, it waits for jobs that hold a lock and
 * keeps new jobs from starting.
 *
 * <pre>{@code
 * LockProvider locks = new QuorateLockProvider(quorate);
 * }</pre>
 */
public final class QuorateLockProvider implements ExtensibleLockProvider {
  private static final SecureRandom RANDOM = new SecureRandom();

  private final Quorate client;

  /** Creates a provider that uses the given client. Its methods throw the client's exceptions. */
  public QuorateLockProvider(Quorate client) {
    this.client = client;
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration job) {
    // Choosing the ID ourselves lets us delete the session even if no response arrives.
    String session = Long.toHexString(RANDOM.nextLong(1, Long.MAX_VALUE));
    String sessionPath = "sessions/" + session;
    String name = URLEncoder.encode(job.getName(), UTF_8).replace("+", "%20");
    String claimPath = "locks/" + name + "/claims/" + session + "." + UUID.randomUUID();
    var finished = new CompletableFuture<Void>();
    client.includeInDrain(finished);
    try {
      var body = Map.of("ttl", ttl(job.getLockAtMostFor()), "name", Utils.getHostname());
      send("PUT", sessionPath, body);
      long token = (Long) send("PUT", claimPath, Map.of()).json().get("token");
      return Optional.of(new Lock(job, sessionPath, token, finished));
    } catch (RuntimeException e) {
      startDaemon(() -> withdraw(sessionPath, job.getLockAtMostFor(), finished));
      if (e instanceof LockHeldException) {
        return Optional.empty();
      }
      throw e;
    }
  }

  /**
   * Deletes a failed attempt's session, since the attempt may have acquired the lock anyway. If the
   * claim request is still in flight, it will then find that the session is gone. During an outage,
   * we keep retrying for as long as the lock could last.
   */
  private void withdraw(String sessionPath, Duration ttl, CompletableFuture<Void> finished) {
    finished.completeOnTimeout(null, MILLISECONDS.convert(ttl), MILLISECONDS);
    do {
      try {
        send("DELETE", sessionPath, null);
        finished.complete(null);
      } catch (UnavailableException e) {
        // The client has already backed off.
      } catch (RuntimeException e) {
        // The client is closed or the request was permanently rejected. The session will expire.
        finished.complete(null);
      }
    } while (!finished.isDone());
  }

  /**
   * Sends a request with an idempotency key so that the client can retry it. All of the provider's
   * requests are safe to repeat.
   */
  private Response send(String method, String path, Object body) {
    return client.request(
        method, path, body, Map.of("Idempotency-Key", UUID.randomUUID().toString()));
  }

  /**
   * Runs requests despite interrupts. A job is often interrupted by a shutdown, but it still has to
   * release its lock.
   */
  private static void runUninterruptibly(Runnable requests) {
    boolean wasInterrupted = false;
    try {
      while (true) {
        try {
          requests.run();
          return;
        } catch (CancellationException e) {
          if (!Thread.interrupted()) {
            throw e;
          }
          wasInterrupted = true;
        }
      }
    } finally {
      if (wasInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /** Runs a task on its own thread. Requests block, so we keep them off the common pool. */
  private static void startDaemon(Runnable task) {
    Thread.ofPlatform().name("quorate-shedlock").daemon().start(task);
  }

  private static String ttl(Duration duration) {
    return Math.max(MILLISECONDS.convert(duration), 1) + "ms";
  }

  private final class Lock extends AbstractSimpleLock {
    private final String sessionPath;
    private final long token;

    /**
     * The future that the drain waits for. When the lock is extended, the new lock inherits this
     * future.
     */
    private final CompletableFuture<Void> finished;

    /** Completes when the lock is unlocked, expires, or is extended. */
    private final CompletableFuture<Void> over = new CompletableFuture<>();

    private volatile boolean isExtended;

    Lock(LockConfiguration job, String sessionPath, long token, CompletableFuture<Void> finished) {
      super(job);
      this.sessionPath = sessionPath;
      this.token = token;
      this.finished = finished;
      over.completeOnTimeout(null, job.getLockAtMostFor().toMillis(), MILLISECONDS)
          .thenRun(() -> {
            if (!isExtended) {
              finished.complete(null);
            }
          });
    }

    @Override
    protected void doUnlock() {
      try {
        runUninterruptibly(this::release);
      } finally {
        over.complete(null);
      }
    }

    @Override
    protected Optional<SimpleLock> doExtend(LockConfiguration job) {
      isExtended = keepFor(job.getLockAtMostFor());
      over.complete(null);
      return isExtended
          ? Optional.of(new Lock(job, sessionPath, token, finished))
          : Optional.empty();
    }

    private void release() {
      if (rest().toMillis() <= 0) {
        delete();
      } else {
        send("DELETE", sessionPath + "?after=" + ttl(rest()), null);
        // If this fails or the process exits first, the new TTL frees the lock slightly later.
        CompletableFuture.runAsync(
            this::delete,
            CompletableFuture.delayedExecutor(
                rest().toMillis(), MILLISECONDS, QuorateLockProvider::startDaemon));
      }
    }

    private Duration rest() {
      return Duration.between(ClockProvider.now(), lockConfiguration.getLockAtLeastUntil());
    }

    private void delete() {
      send("DELETE", sessionPath, null);
    }

    /**
     * Keeps the lock for at least {@code duration} from now, or returns false if it's already gone.
     * We never lower the TTL, because a late duplicate could then shorten the next extension.
     */
    private boolean keepFor(Duration duration) {
      try {
        Map<String, Object> session =
            send("POST", sessionPath + "/keepalive", Map.of("ttl", ttl(duration))).json();
        // The session survives if its lock is forcibly broken, so check for the claim too. However,
        // a lagging member may not list the claim yet.
        boolean isCurrent =
            (Boolean) session.get("complete") && (Long) session.get("revision") >= token;
        return !(isCurrent && List.of().equals(session.get("claims")));
      } catch (ProblemException e) {
        if (!e.code().equals("session-not-found")) {
          throw e;
        }
        return false;
      }
    }
  }
}
