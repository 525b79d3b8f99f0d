package quorate.internal;

import java.time.Duration;
import java.time.ZoneId;
import java.util.Collection;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletionStage;
import java.util.function.BiFunction;
import quorate.Barrier;
import quorate.ConfigOptions;
import quorate.Counter;
import quorate.Election;
import quorate.Event;
import quorate.Group;
import quorate.Handler;
import quorate.Held;
import quorate.HeldLocks;
import quorate.KeyValueStore;
import quorate.LockOptions;
import quorate.Message;
import quorate.PublishOptions;
import quorate.Queue;
import quorate.Quorate;
import quorate.ReadWriteLock;
import quorate.ReentrantLock;
import quorate.Response;
import quorate.Semaphore;
import quorate.Settings;
import quorate.Subscription;
import quorate.WorkOptions;
import quorate.Worker;

/** Implements the client by delegating each call to its recipe. */
record DefaultQuorate(Core core) implements Quorate {
  @Override
  public Held lock(String name, LockOptions options) {
    return core.locks.acquire(Target.lock(name), options);
  }

  @Override
  public HeldLocks locks(Collection<String> names, LockOptions options) {
    return core.locks.acquireAll(names, options);
  }

  @Override
  public ReentrantLock reentrantLock(String name) {
    return new DefaultReentrantLock(core, Target.lock(name));
  }

  @Override
  public ReadWriteLock rwLock(String name) {
    return new DefaultReadWriteLock(core, new Resource("rw-locks", name));
  }

  @Override
  public Semaphore semaphore(String name, int limit) {
    return new DefaultSemaphore(core, new Resource("semaphores", name), limit);
  }

  @Override
  public Election election(String name) {
    return new DefaultElection(core, new Resource("elections", name));
  }

  @Override
  public Barrier barrier(String name, Duration ttl) {
    return new DefaultBarrier(core, new Resource("barriers", name), ttl);
  }

  @Override
  public Counter counter(String name) {
    return new DefaultCounter(core, new Resource("counters", name));
  }

  @Override
  public Group group(String name) {
    return new DefaultGroup(core, new Resource("groups", name));
  }

  @Override
  public Queue queue(String name) {
    return new DefaultQueue(core, new Resource("queues", name));
  }

  @Override
  public Worker every(
      String name, String cron, Handler<Message> handler, ZoneId zone, WorkOptions options) {
    return new Schedule(core, new Resource("schedules", name), cron, zone).start(handler, options);
  }

  @Override
  public <T extends Record> Settings<T> config(
      String name, Class<T> model, Handler<T> apply, ConfigOptions options) {
    return new DefaultSettings<>(
            core,
            Config.named(name),
            (release, inUse) -> Binder.bind(release, model),
            apply,
            options)
        .start();
  }

  @Override
  public Settings<Map<String, Object>> config(
      String name, Handler<Map<String, Object>> apply, ConfigOptions options) {
    return untypedSettings(name, apply, options).start();
  }

  DefaultSettings<Map<String, Object>> untypedSettings(
      String name, Handler<Map<String, Object>> apply, ConfigOptions options) {
    BiFunction<Release, Release, Map<String, Object>> binder =
        (release, inUse) -> UntypedValues.of(release, inUse, options.secrets());
    return new DefaultSettings<>(core, Config.named(name), binder, apply, options);
  }

  @Override
  public long publish(String name, Map<String, ?> changes, PublishOptions options) {
    return core.send(Config.named(name).publish(changes, options)).number("version");
  }

  @Override
  public KeyValueStore kv() {
    return new DefaultKeyValueStore(core);
  }

  @Override
  public Response request(String method, String path, Object body, Map<String, String> headers) {
    Request request = new Request(method.toUpperCase(Locale.ROOT), path).body(body);
    String resolved = core.transport.endpoints.resolve(path);
    if (!Endpoints.isInNamespace(resolved)) {
      // Outside a namespace, not every POST accepts an idempotency key.
      request.headers.remove(Request.IDEMPOTENCY_KEY);
    }
    headers.forEach(request::header);
    // The REST API rejects an idempotency key if the write isn't safe to repeat, whereas the other
    // APIs just ignore the key.
    boolean hasKey =
        resolved.startsWith("/v1/") && request.headers.containsKey(Request.IDEMPOTENCY_KEY);
    if (request.isWrite() && !hasKey) {
      request.retries = Decision.Kind.UNREPEATABLE;
    }
    return core.transport.send(request, core.call());
  }

  @Override
  public Subscription<Event> events(String path) {
    return new EventStream<>(
        core,
        new Request("GET", path),
        events ->
            events.stream()
                .map(event -> new Event(event.text("event"), event.object("data").toMap()))
                .toList());
  }

  @Override
  public void includeInDrain(CompletionStage<?> work) {
    core.includeInDrain(work.toCompletableFuture());
  }

  @Override
  public void close(Duration drain) {
    core.close(drain);
  }
}
