package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import quorate.Message;
import quorate.Quorate;
import quorate.Worker;

/** Tests a handler that's slow to stop. The shared scenarios cover lock holders. */
class MissedDeadlineTest extends MemberFixture {
  @Test
  void lostMessageIsNotRedeliveredUntilHandlerReturns() throws Exception {
    CompletableFuture<Message> delivery = new CompletableFuture<>();
    CompletableFuture<Void> mayReturn = new CompletableFuture<>();
    try (Quorate slow = MEMBER.builder().namespace(namespace).ttl(Duration.ofSeconds(6)).build()) {
      Worker worker =
          slow.queue("jobs")
              .work(message -> {
                delivery.complete(message);
                mayReturn.join();
              });
      client.queue("jobs").send("a");
      CompletableFuture<String> lost = delivery.get().lost().toCompletableFuture();
      // The client keeps its short deadline, but from now on the session won't end until the client
      // deletes it.
      Map<?, ?> session = (Map<?, ?>) ((List<?>) read("sessions", "items")).get(0);
      client.request("POST", "sessions/" + session.get("id") + "/keepalive", Map.of("ttl", "10m"));
      pauseMemberUntil(lost);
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
    // The member is this JVM's only child process.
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
