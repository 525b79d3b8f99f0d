package quorate.shedlock;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLEncoder;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.Utils;
import quorate.LockHeldException;
import quorate.ProblemException;
import quorate.Quorate;

/**
 * ShedLock's locks, in the namespace of a client.
 *
 * <p>ShedLock promises that a lock outlives its process until {@code lockAtMostFor}. So each lock
 * has a session of its own, without keepalives. The cluster rounds durations up to whole seconds,
 * and to its shortest TTL.
 *
 * <pre>{@code
 * LockProvider locks = new QuorateLockProvider(quorate);
 * }</pre>
 */
public final class QuorateLockProvider implements ExtensibleLockProvider {
  private final Quorate client;

  /** Creates a provider. Its calls throw the exceptions of the client. */
  public QuorateLockProvider(Quorate client) {
    this.client = client;
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration job) {
    String claims =
        "locks/" + URLEncoder.encode(job.getName(), UTF_8).replace("+", "%20") + "/claims";
    var body = Map.of("ttl", ttl(job.getLockAtMostFor()), "name", Utils.getHostname());
    try {
      return Optional.of(
          new Lock(job, "sessions/" + client.request("POST", claims, body).json().get("session")));
    } catch (LockHeldException e) {
      return Optional.empty();
    }
  }

  private static String ttl(Duration duration) {
    return Math.max(duration.toMillis(), 1) + "ms";
  }

  private final class Lock extends AbstractSimpleLock {
    private final String sessionPath;

    Lock(LockConfiguration job, String sessionPath) {
      super(job);
      this.sessionPath = sessionPath;
    }

    @Override
    protected void doUnlock() {
      Duration rest =
          Duration.between(ClockProvider.now(), lockConfiguration.getLockAtLeastUntil());
      if (rest.toMillis() > 0) {
        keepFor(rest);
      } else {
        client.request("DELETE", sessionPath, null);
      }
    }

    @Override
    protected Optional<SimpleLock> doExtend(LockConfiguration job) {
      return keepFor(job.getLockAtMostFor())
          ? Optional.of(new Lock(job, sessionPath))
          : Optional.empty();
    }

    /** Lets the lock end so long from now. Returns false if it has ended already. */
    private boolean keepFor(Duration duration) {
      try {
        client.request("POST", sessionPath + "/keepalive", Map.of("ttl", ttl(duration)));
        return true;
      } catch (ProblemException e) {
        if (!e.code().equals("session-not-found")) {
          throw e;
        }
        return false;
      }
    }
  }
}
