package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;
import quorate.Quorate;
import quorate.UnavailableException;

/** Tests Spring Integration's leader election on top of {@link Quorate#reentrantLock}. */
class SpringIntegrationTest extends MemberFixture {
  private static final String ROLE = "leader";

  @Test
  void candidatesSettleOnOneLeaderAfterLockIsBroken() throws Exception {
    try (var first = new Candidate(newClient());
        var second = new Candidate(newClient())) {
      first.start();
      eventually(() -> isOnlyLeader(first, second));
      second.start();

      MEMBER.loseLock(client, ROLE);
      eventually(() -> isOnlyLeader(first, second) || isOnlyLeader(second, first));

      handOver(second, first);
      handOver(first, second);
    }
  }

  @Test
  void candidatesSettleOnOneLeaderAfterLeaderSessionExpires() throws Exception {
    var builder = MEMBER.builder().namespace(namespace).ttl(Duration.ofSeconds(4));
    try (var proxy = new Proxy();
        var first = new Candidate(builder.endpoints(proxy.address()).build());
        var second = new Candidate(newClient())) {
      first.start();
      eventually(() -> isOnlyLeader(first, second));
      second.start();

      proxy.isPartitioned = true;
      assertThrows(UnavailableException.class, first.quorate.reentrantLock("other")::tryLock);
      // The old leader can't reach the server, so it has to step down on its own.
      eventually(() -> isOnlyLeader(second, first));

      proxy.isPartitioned = false;
      eventually(() -> read("locks/" + ROLE, "waiting").equals(1L));
      assertFalse(first.initiator.getContext().isLeader());

      handOver(second, first);
      handOver(first, second);
    }
  }

  /** Restarts a candidate, keeping it stopped until the other one is the leader. */
  private void handOver(Candidate from, Candidate to) throws InterruptedException {
    from.initiator.stop();
    eventually(() -> isOnlyLeader(to, from));
    from.start();
  }

  private boolean isOnlyLeader(Candidate leader, Candidate follower) {
    return read("locks/" + ROLE, "holder") instanceof Map<?, ?> holder
        && holder.get("token").equals(leader.token)
        && leader.initiator.getContext().isLeader()
        && follower.token == null;
  }

  private static final class Candidate extends DefaultCandidate implements AutoCloseable {
    final Quorate quorate;
    LockRegistryLeaderInitiator initiator;

    /** The fencing token, or null while Spring doesn't consider this candidate the leader. */
    volatile Long token;

    Candidate(Quorate quorate) {
      super(null, ROLE);
      this.quorate = quorate;
    }

    /** Starts a new initiator. Restarting an existing one would race with its old thread. */
    void start() {
      LockRegistry<Lock> registry = key -> quorate.reentrantLock(key.toString());
      initiator = new LockRegistryLeaderInitiator(registry, this);
      initiator.setApplicationEventPublisher(event -> {});
      initiator.setHeartBeatMillis(200);
      initiator.start();
    }

    @Override
    public void onGranted(Context context) {
      token = quorate.reentrantLock(ROLE).held().token();
    }

    @Override
    public void onRevoked(Context context) {
      token = null;
    }

    @Override
    public void close() {
      if (initiator != null) {
        initiator.stop();
      }
      quorate.close();
    }
  }

  /** A TCP proxy that, while partitioned, drops any connection that carries traffic. */
  private static final class Proxy implements AutoCloseable {
    volatile boolean isPartitioned;

    private final ServerSocket listener =
        new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
    private final ExecutorService threads = Executors.newCachedThreadPool();

    Proxy() throws IOException {
      URI member = URI.create(MEMBER.url());
      threads.submit(() -> {
        while (true) {
          Socket downstream = listener.accept();
          Socket upstream = new Socket(member.getHost(), member.getPort());
          threads.submit(() -> forward(downstream, upstream));
          threads.submit(() -> forward(upstream, downstream));
        }
      });
    }

    String address() {
      return "127.0.0.1:" + listener.getLocalPort();
    }

    private Void forward(Socket from, Socket to) throws IOException {
      try (from;
          to) {
        byte[] buffer = new byte[8192];
        int length;
        while ((length = from.getInputStream().read(buffer)) > 0 && !isPartitioned) {
          to.getOutputStream().write(buffer, 0, length);
        }
        return null;
      }
    }

    @Override
    public void close() throws IOException {
      listener.close();
      threads.shutdown();
    }
  }
}
