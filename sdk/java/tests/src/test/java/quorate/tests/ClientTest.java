package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import quorate.Group;
import quorate.Held;
import quorate.HeldLocks;
import quorate.LockLostException;
import quorate.Message;
import quorate.ProblemException;
import quorate.Quorate;
import quorate.QuorateException;
import quorate.SendOptions;
import quorate.Subscription;
import quorate.WorkOptions;
import quorate.WriteOptions;

/** Tests Java-specific behavior, and the calls that the shared scenarios don't cover. */
class ClientTest extends MemberFixture {
  @Test
  void exceptionFromBlockCarriesLockLossAsSuppressedException() {
    IOException error =
        assertThrows(
            IOException.class,
            () -> {
              try (Held held = client.lock("a job/1")) {
                MEMBER.loseLock(client, "a job/1");
                held.lost().toCompletableFuture().get();
                throw new IOException();
              }
            });
    assertInstanceOf(LockLostException.class, error.getSuppressed()[0]);
  }

  @Test
  void interruptedWaiterWithdrawsAndKeepsInterruptFlag() throws Exception {
    try (Quorate other = newClient();
        Held held = other.lock("job")) {
      var waiter =
          new FutureTask<>(() -> {
            assertThrows(CancellationException.class, () -> client.lock("job"));
            return Thread.interrupted();
          });
      Thread thread = new Thread(waiter);
      thread.start();
      eventually(() -> read("locks/job", "waiting").equals(1L));
      thread.interrupt();
      assertTrue(waiter.get());
      eventually(() -> read("locks/job", "waiting").equals(0L));
      held.check();
    }
  }

  @Test
  void interruptedHolderReleasesLockOnce() {
    Held first = client.lock("job");
    Thread.currentThread().interrupt();
    first.close();
    assertTrue(Thread.interrupted());
    try (Held second = client.lock("job")) {
      first.close();
      assertEquals(second.token(), ((Map<?, ?>) read("locks/job", "holder")).get("token"));
    }
  }

  @Test
  void abandonedAcquisitionsDoNotBlockNextCaller() {
    Held first = client.lock("job");
    assertThrows(QuorateException.class, () -> client.lock("job", Duration.ZERO));
    first.close();
    try (Held next = client.lock("job")) {
      assertTrue(next.token() > first.token());
    }
  }

  @Test
  void contendingThreadsAndClientsNeverOverlap() throws Exception {
    AtomicInteger holders = new AtomicInteger();
    ExecutorService threads = Executors.newFixedThreadPool(6);
    try (Quorate other = newClient()) {
      List<Future<?>> cycles = new ArrayList<>();
      for (int i = 0; i < 100; i++) {
        Quorate contender = i % 2 == 0 ? client : other;
        cycles.add(
            threads.submit(() -> {
              try (Held held = contender.lock("job")) {
                assertEquals(1, holders.incrementAndGet());
                contender.kv().put(namespace, new byte[0], WriteOptions.DEFAULT.withFence(held));
                holders.decrementAndGet();
              }
            }));
      }
      for (Future<?> cycle : cycles) {
        cycle.get();
      }
    } finally {
      threads.shutdownNow();
    }
  }

  @Test
  void writeCanBeFencedByLockWhoseNameContainsQuotes() {
    String name = "a/b \"c\", größe;";
    try (HeldLocks both = client.locks(List.of(name, "other"))) {
      long revision =
          client
              .kv()
              .put(namespace, new byte[] {1}, WriteOptions.DEFAULT.withFence(both.get(name)));
      assertEquals(revision, client.kv().list(namespace).get(0).revision());
    }
  }

  @Test
  void locksAreAcquiredInUtf8ByteOrder() {
    String tilde = Character.toString(0xff5e);
    String emoji = Character.toString(0x1f600);
    try (HeldLocks all = client.locks(List.of(emoji, tilde, emoji))) {
      assertEquals(List.of(tilde, emoji), List.copyOf(all.tokens().keySet()));
      assertTrue(all.get(tilde).token() < all.get(emoji).token());
    }
  }

  @Test
  void firedTickRunsScheduledJob() throws Exception {
    CompletableFuture<Message> tick = new CompletableFuture<>();
    client.every("job", "@yearly", tick::complete, ZoneId.of("GMT+02:00"), WorkOptions.DEFAULT);
    MEMBER.fireTick(client, "job");
    assertEquals(1, tick.get().attempt());
  }

  @Test
  void workerSurvivesHandlerErrorAndInterrupt() throws Exception {
    client.queue("jobs").send("a");
    client
        .queue("jobs")
        .work(message -> {
          Thread.currentThread().interrupt();
          if (message.attempt() == 1) {
            throw new StackOverflowError("expected");
          }
        });
    eventually(() -> read("queues/jobs", "messages").equals(0L));
  }

  @Test
  void groupObserverReceivesUpdatesUntilSubscriptionCloses() {
    Subscription<List<Group.Member>> subscription = client.group("api").observe();
    var members = subscription.iterator();
    assertEquals(List.of(), members.next());
    Group.Membership membership = client.group("api").join("a");
    assertEquals("a", members.next().get(0).value());
    membership.close();
    assertEquals(List.of(), members.next());
    subscription.close();
    assertFalse(members.hasNext());
  }

  @Test
  void arriveAndWaitRequiresMaximumWait() {
    var barrier = client.barrier("step");
    assertThrows(IllegalArgumentException.class, () -> barrier.arriveAndWait("a", 1, 1, null));
  }

  @Test
  void emptyIdempotencyKeyIsRejected() {
    var options = SendOptions.DEFAULT.withIdempotencyKey("");
    assertThrows(ProblemException.class, () -> client.queue("jobs").send(new byte[0], options));
  }

  @Test
  void counterPreservesFull64BitRange() {
    client.counter("hits").set(Long.MAX_VALUE - 2);
    assertEquals(Long.MAX_VALUE - 1, client.counter("hits").add(1));
  }
}
