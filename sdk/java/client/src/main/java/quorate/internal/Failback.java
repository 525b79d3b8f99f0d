package quorate.internal;

import java.io.IOException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Waits, and then returns to the first ready endpoint before the current one. */
record Failback(Endpoints endpoints, Connections connections, Call call) implements Runnable {
  private static final long INTERVAL_MS = 10_000;
  private static final Logger LOG = LoggerFactory.getLogger(Failback.class);

  @Override
  public void run() {
    call.sleep(INTERVAL_MS);
    int from = endpoints.current();
    for (int index = 0; index < endpoints.index(from); index++) {
      if (isReady(index) && endpoints.moveTo(index, from)) {
        LOG.warn("Failback to {}", endpoints.url(index));
        moveStreams();
        return;
      }
    }
  }

  private boolean isReady(int index) {
    call.check();
    var probe = new Exchange(connections, endpoints, index, new Request("GET", "/readyz"), call);
    try {
      probe.execute(Transport.ATTEMPT_MS);
      return probe.status() == 200;
    } catch (IOException e) {
      return false;
    }
  }

  private void moveStreams() {
    for (Exchange exchange : connections.exchanges) {
      if (exchange.request.kind == Request.Kind.WAITING && exchange.isStream()) {
        exchange.move();
      }
    }
  }
}
