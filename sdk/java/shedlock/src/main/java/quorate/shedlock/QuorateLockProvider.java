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
 * ShedLock's locks, in the namespace of a client.
 *
 * <p>ShedLock promises that a lock outlives its process until {@code lockAtMostFor}. So each lock
 * has a session of its own, without keepalives. The cluster rounds its TTL up to whole seconds, and
 * to the shortest TTL. So a timer ends the lock at {@code lockAtLeastFor}.
 *
 * <p>A lock is not reentrant: while it is held, {@link #lock} gives an empty result, also in the
 * holder's thread. Any thread can unlock it.
 *
 * <p>The client's drain waits for jobs that hold a lock, and lets no new job start.
 *
 * <pre>{@code
 * LockProvider locks = new QuorateLockProvider(quorate);
 * }</pre>
 */
public final class QuorateLockProvider implements ExtensibleLockProvider {
  private static final SecureRandom RANDOM = new SecureRandom();

  private final Quorate client;

  /** Creates a provider. Its calls throw the exceptions of the client. */
  public QuorateLockProvider(Quorate client) {
    this.client = client;
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration job) {
    // With an id of its own, the provider can delete the session also if no response arrives.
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
   * Deletes the session of a failed attempt, which may have got the lock. A claim that is still on
   * its way then finds no session. This tries through an outage, for as long as the lock could
   * last.
   */
  private void withdraw(String sessionPath, Duration ttl, CompletableFuture<Void> finished) {
    finished.completeOnTimeout(null, ttl.toMillis(), MILLISECONDS);
    do {
      try {
        send("DELETE", sessionPath, null);
        finished.complete(null);
      } catch (UnavailableException e) {
        // The client has backed off already.
      } catch (RuntimeException e) {
        // The client is closed, or a member refuses for good. The session expires by itself.
        finished.complete(null);
      }
    } while (!finished.isDone());
  }

  /** All requests of the provider are harmless to repeat. The key lets the client retry them. */
  private Response send(String method, String path, Object body) {
    return client.request(
        method, path, body, Map.of("Idempotency-Key", UUID.randomUUID().toString()));
  }

  /** A shutdown often interrupts a job, which must still release its lock. */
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

  /** A request blocks, so it must not run in the common pool. */
  private static void startDaemon(Runnable task) {
    Thread thread = new Thread(task, "quorate-shedlock");
    thread.setDaemon(true);
    thread.start();
  }

  private static String ttl(Duration duration) {
    return Math.max(duration.toMillis(), 1) + "ms";
  }

  private final class Lock extends AbstractSimpleLock {
    private final String sessionPath;
    private final long token;

    /** What the drain waits for. An extension passes it on to the new lock. */
    private final CompletableFuture<Void> finished;

    /** Completes when this lock is unlocked, expired or extended. */
    private final CompletableFuture<Void> over = new CompletableFuture<>();

    private volatile boolean isExtended;

    Lock(LockConfiguration job, String sessionPath, long token, CompletableFuture<Void> finished) {
      super(job);
      this.sessionPath = sessionPath;
      this.token = token;
      this.finished = finished;
      over.completeOnTimeout(null, job.getLockAtMostFor().toMillis(), MILLISECONDS)
          .thenRun(
              () -> {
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
        // If this fails, or the process ends before, the new TTL frees the lock a little later.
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
     * Keeps the lock for at least so long from now. Returns false if it has ended already. It never
     * lowers the TTL, because a late duplicate could then cut the next extension short.
     */
    private boolean keepFor(Duration duration) {
      try {
        Map<String, Object> session =
            send("POST", sessionPath + "/keepalive", Map.of("ttl", ttl(duration))).json();
        // The session outlives a lock that was broken. A member that is behind lists no claim yet.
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
