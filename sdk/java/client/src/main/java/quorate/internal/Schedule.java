package quorate.internal;

import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import quorate.Handler;
import quorate.Message;
import quorate.UnavailableException;
import quorate.WorkOptions;
import quorate.Worker;

/** A schedule, whose ticks are the messages of the queue with its name. */
record Schedule(Core core, Resource resource, String cron, ZoneId zone) {
  /** With the members' backoff, these attempts span about an hour. */
  private static final int DEFAULT_ATTEMPTS = 20;

  Worker start(Handler<Message> handler, WorkOptions options) {
    int attempts = Objects.requireNonNullElse(options.maxAttempts(), DEFAULT_ATTEMPTS);
    QueueWorker worker =
        new QueueWorker(
            core,
            new Resource("queues", resource.name()),
            handler,
            options.withMaxAttempts(attempts));
    // All attempts share it, so that a late one cannot undo another client's change.
    String key = UUID.randomUUID().toString();
    try {
      store(key, Call.within(Call.TIMEOUT_MIN_MS, core.closing));
      return worker.start(call -> {});
    } catch (UnavailableException e) {
      return worker.start(call -> store(key, call));
    }
  }

  private void store(String key, Call call) {
    // The member knows +02:00, but not Java's GMT+02:00.
    ZoneId normalized = zone.normalized();
    String timeZone = normalized.equals(ZoneOffset.UTC) ? "UTC" : normalized.getId();
    core.transport.send(
        new Request("PUT", resource.path())
            .header(Request.IDEMPOTENCY_KEY, key)
            .body(Map.of("cron", cron, "time_zone", timeZone)),
        call);
  }
}
