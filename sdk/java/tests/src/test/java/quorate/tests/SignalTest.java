package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import quorate.Election;
import quorate.Handler;
import quorate.Held;
import quorate.LockLostException;
import quorate.Message;
import quorate.WorkOptions;
import quorate.Worker;
import quorate.WriteOptions;

/**
 * Tests how threads and stages find out that a hold has ended. The shared scenarios cover the rule
 * itself.
 */
class SignalTest extends MemberFixture {
  record Shop(int size) {}

  private final BlockingQueue<Election.Term> terms = new LinkedBlockingQueue<>();

  @Test
  void leaderIsInterruptedOnLossAndOnStop() throws Exception {
    Worker worker = lead(term -> Thread.sleep(Long.MAX_VALUE));
    long first = terms.take().token();
    endSession();
    assertTrue(terms.take().token() > first);
    assertTrue(worker.stop(LONG));
  }

  @Test
  void blockedCallbackDoesNotDelayLossSignal() throws Exception {
    var mayReturn = new CompletableFuture<Void>();
    lead(term -> term.awaitEnd(LONG));
    Election.Term first = terms.take();
    first.lost().thenRun(mayReturn::join);
    var between = first.lost().toCompletableFuture();
    first.lost().thenRun(mayReturn::join);
    endSession();
    between.get();
    assertTrue(terms.take().token() > first.token());
    mayReturn.complete(null);
  }

  @Test
  void synchronizingOnMessageDoesNotDelayLossSignal() throws Exception {
    var received = new CompletableFuture<Message>();
    Handler<Message> handler =
        message -> {
          received.complete(message);
          Thread.sleep(Long.MAX_VALUE);
        };
    client.queue("q").send("job");
    Worker worker = client.queue("q").work(handler, WorkOptions.DEFAULT);
    Message message = received.get();
    synchronized (message) {
      new Thread(() -> worker.stop(Duration.ZERO)).start();
      message.lost().toCompletableFuture().get();
    }
  }

  @Test
  void leaderCanWriteAndResignAfterStopSignal() throws Exception {
    var resigned = new CompletableFuture<Void>();
    Worker worker =
        lead(term -> {
          term.awaitEnd(LONG);
          assertThrows(LockLostException.class, term::check);
          client.kv().put(namespace, new byte[0], WriteOptions.DEFAULT.withFence(term));
          term.close();
          resigned.complete(null);
        });
    terms.take();
    worker.stop(LONG);
    assertTrue(resigned.isDone());
  }

  @Test
  void stoppingWorkerAfterClientClosesDoesNotDrainAgain() throws Exception {
    var mayReturn = new CompletableFuture<Void>();
    Worker worker = lead(term -> mayReturn.join());
    terms.take();
    client.close(Duration.ZERO);
    worker.stop(LONG); // Longer than the test's timeout.
    mayReturn.complete(null);
  }

  @Test
  void settingsKeepReceivingReleasesDuringDrain() throws Exception {
    client.publish("shop/prod", Map.of("size", 1));
    var settings = client.config("shop/prod", Shop.class);
    Thread closer = new Thread(() -> client.close(LONG));
    try (Held term = client.election("e").campaign("a")) {
      closer.start();
      term.lost().toCompletableFuture().get();
      long version = client.publish("shop/prod", Map.of("size", 2));
      eventually(() -> settings.version() == version);
      assertEquals(2, settings.values().size());
    }
    closer.join();
  }

  private Worker lead(Handler<Election.Term> work) {
    Handler<Election.Term> lead =
        term -> {
          terms.add(term);
          work.handle(term);
        };
    return client.election("e").run("a", lead);
  }

  private void endSession() {
    Map<?, ?> leader = (Map<?, ?>) read("elections/e", "leader");
    client.request("DELETE", "sessions/" + leader.get("session"), null);
  }
}
