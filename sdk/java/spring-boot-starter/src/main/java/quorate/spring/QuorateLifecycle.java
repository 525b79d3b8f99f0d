package quorate.spring;

import java.time.Duration;
import java.util.List;
import org.springframework.context.SmartLifecycle;
import quorate.Quorate;

/**
 * Drains the clients after the web server has stopped, and before Spring destroys any bean that a
 * handler may need.
 */
final class QuorateLifecycle implements SmartLifecycle {
  private final List<Quorate> clients;
  private final Duration drain;
  private volatile boolean isRunning;

  QuorateLifecycle(List<Quorate> clients, Duration drain) {
    this.clients = clients;
    this.drain = drain;
  }

  @Override
  public void start() {
    isRunning = true;
  }

  @Override
  public void stop() {
    clients.forEach(client -> client.close(drain));
    isRunning = false;
  }

  @Override
  public boolean isRunning() {
    return isRunning;
  }

  /** A closed client cannot start again, as it would have to in a cached test context. */
  @Override
  public boolean isPauseable() {
    return false;
  }

  /**
   * Web servers and task schedulers have higher phases, and so stop earlier. Connection factories
   * have 0.
   */
  @Override
  public int getPhase() {
    return 1;
  }
}
