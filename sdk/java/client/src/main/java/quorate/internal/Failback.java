package quorate.internal;

import java.io.IOException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Waits for a while, and then switches back to the first ready endpoint that's listed before the
 * current one.
 */
record Failback(Endpoints endpoints, Connections connections, Call call) implements Runnable {
  private static final long INTERVAL_MS = 10_000;
  private static final Logger LOG = LoggerFactory.getLogger(Failback.class);

  @Override
  public void run() {
    call.sleep(INTERVAL_MS);
    Route from = endpoints.current();
    for (Endpoint earlier : endpoints.before(from)) {
      if (!isReady(earlier)) {
        // The member may have come back at a different address.
        earlier.name.lookUp();
      } else if (endpoints.move(from, earlier)) {
        LOG.warn("Failing back to preferred endpoint {}", earlier);
        moveStreams();
        return;
      }
    }
  }

  private boolean isReady(Endpoint endpoint) {
    call.check();
    Route route = endpoints.routeTo(endpoint);
    var probe = new Exchange(connections, endpoints, route, new Request("GET", "/readyz"), call);
    try {
      probe.execute(Transport.ATTEMPT_MS);
      return probe.verdict().isSuccess();
    } catch (IOException e) {
      return false;
    }
  }

  private void moveStreams() {
    for (Exchange exchange : connections.exchanges) {
      if (exchange.request.kind == Request.Kind.WAITING && exchange.request.isStream()) {
        exchange.move();
      }
    }
  }
}
