package quorate.internal;

import java.io.IOException;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadLocalRandom;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps an idle connection to the next endpoints. A hedge, and a keepalive after a failover, then
 * need no handshake.
 */
final class Standby {
  /** A session with a longer delay has time for a handshake. */
  static final long HEDGE_DELAY_MAX_MS = 2000;

  private static final int ENDPOINTS_MAX = 2;

  /** Twice this time ends before the pool closes an idle connection. */
  private static final long INTERVAL_MIN_MS = 20_000;

  private static final Logger LOG = LoggerFactory.getLogger(Standby.class);

  private final Endpoints endpoints;
  private final Connections connections;
  private final Executor background;
  private long due = Clock.now();

  Standby(Endpoints endpoints, Connections connections, Executor background) {
    this.endpoints = endpoints;
    this.connections = connections;
    this.background = background;
  }

  synchronized void refreshIfDue(Call call) {
    if (Clock.now() < due) {
      return;
    }
    due = Clock.now() + ThreadLocalRandom.current().nextLong(INTERVAL_MIN_MS, 2 * INTERVAL_MIN_MS);
    for (int offset = 1; offset < endpoints.count() && offset <= ENDPOINTS_MAX; offset++) {
      int endpoint = endpoints.current() + offset;
      background.execute(() -> probe(endpoint, call));
    }
  }

  private void probe(int endpoint, Call call) {
    var probe =
        new Exchange(connections, endpoints, endpoint, new Request("GET", "/version"), call);
    try {
      probe.execute(Transport.ATTEMPT_MS);
    } catch (IOException e) {
      LOG.debug("No idle connection to {}", endpoints.url(endpoint), e);
    }
  }
}
