package quorate.internal;

import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Map;
import java.util.Objects;
import quorate.Handler;
import quorate.Message;
import quorate.UnavailableException;
import quorate.WorkOptions;
import quorate.Worker;

/** A schedule, whose ticks are the messages of the queue with its name. */
record Schedule(Core core, Resource resource, String cron, ZoneId zone) {
  private static final int DEFAULT_ATTEMPTS = 3;

  Worker start(Handler<Message> handler, WorkOptions options) {
    int attempts = Objects.requireNonNullElse(options.maxAttempts(), DEFAULT_ATTEMPTS);
    QueueWorker worker =
        new QueueWorker(
            core,
            new Resource("queues", resource.name()),
            handler,
            options.withMaxAttempts(attempts));
    try {
      store(Call.within(Call.TIMEOUT_MIN_MS, core.closing));
      return worker.start(call -> {});
    } catch (UnavailableException e) {
      return worker.start(this::store);
    }
  }

  private void store(Call call) {
    // The member knows +02:00, but not Java's GMT+02:00.
    ZoneId normalized = zone.normalized();
    String timeZone = normalized.equals(ZoneOffset.UTC) ? "UTC" : normalized.getId();
    core.transport.send(
        new Request("PUT", resource.path()).body(Map.of("cron", cron, "time_zone", timeZone)),
        call);
  }
}
