package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import quorate.Message;
import quorate.Quorate;
import quorate.Worker;

/** A handler that is slow to stop. The shared scenarios cover the holders of locks. */
class MissedDeadlineTest extends MemberFixture {
  @Test
  void aLostMessageStaysTakenUntilItsHandlerReturns() throws Exception {
    CompletableFuture<Message> delivery = new CompletableFuture<>();
    CompletableFuture<Void> mayReturn = new CompletableFuture<>();
    Quorate.Builder builder = MEMBER.builder().namespace(namespace).ttl(LONG);
    try (Quorate slow = builder.disconnectGrace(Duration.ofSeconds(2)).build()) {
      Worker worker =
          slow.queue("jobs")
              .work(
                  message -> {
                    delivery.complete(message);
                    mayReturn.join();
                  });
      client.queue("jobs").send("a");
      pauseMemberUntil(delivery.get().lost().toCompletableFuture());
      assertFalse(worker.stop(Duration.ZERO));
      assertFalse(rivalTakesWithin("2s"));
      mayReturn.complete(null);
      assertTrue(rivalTakesWithin("20s"));
    }
  }

  private boolean rivalTakesWithin(String wait) {
    var body = Map.of("ttl", "60s", "wait", wait);
    return client.request("POST", "queues/jobs/claims", body).status() == 201;
  }

  private static void pauseMemberUntil(CompletableFuture<?> event) throws Exception {
    // The member is the only child of this JVM.
    long pid = ProcessHandle.current().children().findAny().orElseThrow().pid();
    signal("STOP", pid);
    try {
      event.get();
    } finally {
      signal("CONT", pid);
    }
  }

  private static void signal(String name, long pid) throws Exception {
    assertEquals(0, new ProcessBuilder("sh", "-c", "kill -" + name + " " + pid).start().waitFor());
  }
}
