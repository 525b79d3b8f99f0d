package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import quorate.ConfigOptions;
import quorate.Held;
import quorate.LockOptions;
import quorate.ProblemException;
import quorate.PublishOptions;
import quorate.Quorate;
import quorate.Rollout;
import quorate.SendOptions;
import quorate.WorkOptions;
import quorate.Worker;
import quorate.WriteOptions;

/** Passes the longest possible duration to every option that takes one. */
class LongDurationTest extends MemberFixture {
  private static final Duration FOREVER = ChronoUnit.FOREVER.getDuration();

  @Test
  void clientTimeoutAndDrain() {
    Quorate patient = newPatientClient();
    patient.kv().put(namespace, new byte[1]);
    assertEquals(1, patient.counter("hits").add(1));
    patient.lock("job").close();
    patient.close(FOREVER);
  }

  @Test
  void lockWaitAndHoldLimit() throws InterruptedException {
    Held first = client.lock("job");
    var options = LockOptions.DEFAULT.withMaxWait(FOREVER).withHoldAtMost(FOREVER);
    var second = CompletableFuture.supplyAsync(() -> client.lock("job", options));
    eventually(() -> second.isDone() || read("locks/job", "waiting").equals(1L));
    first.close();
    try (Held held = second.join()) {
      held.check();
    }
  }

  @Test
  void reentrantLockWait() throws InterruptedException {
    var lock = client.reentrantLock("job");
    assertTrue(lock.tryLock(Long.MAX_VALUE, TimeUnit.DAYS));
    lock.unlock();
  }

  @Test
  void electionWaits() {
    client.election("first").campaign("a", FOREVER).close();
    var leading = new CompletableFuture<Void>();
    var ended = new CompletableFuture<Boolean>();
    Worker worker =
        client
            .election("second")
            .run(
                "a",
                term -> {
                  leading.complete(null);
                  ended.complete(term.awaitEnd(FOREVER));
                });
    leading.join();
    assertTrue(worker.stop(FOREVER));
    assertTrue(ended.join());
  }

  @Test
  void barrierWaits() {
    var barrier = client.barrier("start");
    var first = CompletableFuture.runAsync(() -> barrier.arriveAndWait("a", 2, 1, FOREVER));
    barrier.arriveAndWait("b", 2, 1, FOREVER);
    first.join();
    barrier.await(FOREVER);
  }

  @Test
  void handlerTimeoutAndWorkerDrain() {
    try (Quorate patient = newPatientClient()) {
      var handled = new CompletableFuture<Void>();
      patient.queue("jobs").send("job");
      Worker worker =
          patient
              .queue("jobs")
              .work(_ -> handled.complete(null), WorkOptions.DEFAULT.withTimeout(FOREVER));
      handled.join();
      assertTrue(worker.stop(FOREVER));
    }
  }

  @Test
  void applyTimeout() throws InterruptedException {
    try (Quorate patient = newPatientClient()) {
      patient.publish("shop/prod", Map.of("size", 1));
      var options = ConfigOptions.DEFAULT.withApplyTimeout(FOREVER).withHealth(() -> true);
      var settings = patient.config("shop/prod", _ -> {}, options);
      patient.publish("shop/prod", Map.of("size", 2));
      eventually(() -> settings.values().get("size").equals(2L));
    }
  }

  @Test
  void publishedDurationKeepsItsValue() {
    client.publish("shop/prod", Map.of("age", FOREVER));
    var settings = client.config("shop/prod", _ -> {}, ConfigOptions.DEFAULT);
    assertEquals("9223372036854775807999.999999ms", settings.values().get("age"));
  }

  /** Shortening any of these would make the cluster act earlier than the caller asked. */
  @Test
  void memberExplainsItsOwnLimits() {
    client.publish("shop/prod", Map.of("size", 1));
    Rollout rollout = Rollout.DEFAULT.withCanaries("canary");
    List<Executable> calls =
        List.of(
            () -> client.kv().put(namespace, new byte[1], WriteOptions.DEFAULT.withTtl(FOREVER)),
            () -> client.queue("jobs").send(new byte[1], SendOptions.DEFAULT.withDelay(FOREVER)),
            () -> client.barrier("start", FOREVER).arrive("a", 2),
            () -> publish(rollout.withBake(FOREVER)),
            () -> publish(rollout.withTimeout(FOREVER)));
    for (Executable call : calls) {
      String detail = assertThrows(ProblemException.class, call).detail();
      assertTrue(detail.contains("must be between"), detail);
    }
  }

  private void publish(Rollout rollout) {
    client.publish("shop/prod", Map.of("size", 2), PublishOptions.DEFAULT.withRollout(rollout));
  }

  @Test
  void memberRejectsSessionTtl() {
    try (Quorate immortal = MEMBER.builder().namespace(namespace).ttl(FOREVER).build()) {
      String detail = assertThrows(ProblemException.class, () -> immortal.lock("job")).detail();
      assertTrue(detail.contains("must be"), detail);
    }
  }

  private Quorate newPatientClient() {
    return MEMBER.builder().namespace(namespace).timeout(FOREVER).build();
  }
}
