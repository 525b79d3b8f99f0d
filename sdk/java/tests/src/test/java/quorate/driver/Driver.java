package quorate.driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Context;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import quorate.ConfigOptions;
import quorate.Election;
import quorate.Group;
import quorate.Handler;
import quorate.HealthCheck;
import quorate.Held;
import quorate.HeldLocks;
import quorate.LockOptions;
import quorate.Message;
import quorate.PublishOptions;
import quorate.Quorate;
import quorate.ReadWriteLock;
import quorate.Response;
import quorate.Semaphore;
import quorate.SendOptions;
import quorate.Settings;
import quorate.Subscription;
import quorate.WorkOptions;
import quorate.Worker;
import quorate.WriteOptions;
import quorate.testing.TestMember;

/**
 * Translates the commands of the shared scenarios into SDK calls. See {@code sdk/tests/README.md}.
 */
public final class Driver {
  private record Pool(int poolSize) {}

  private record GatedWorker(Worker worker, CompletableFuture<Void> gate) {}

  private final Map<String, Thread> threads = new ConcurrentHashMap<>();
  private final Map<String, CompletableFuture<Object>> results = new ConcurrentHashMap<>();
  private volatile Quorate client;
  private volatile TestMember testMember;
  private volatile Context trace = Context.root();

  public static void main(String[] args) {
    OpenTelemetrySdk.builder().buildAndRegisterGlobal();
    new BufferedReader(new InputStreamReader(System.in, UTF_8))
        .lines()
        .map(Command::parse)
        .forEach(new Driver()::start);
  }

  private void start(Command command) {
    Thread thread = new Thread(trace.wrap(() -> run(command)));
    if (command.get("do").equals("open")) {
      threads.clear();
      results.clear();
    }
    threads.putIfAbsent(command.id(), thread);
    results.putIfAbsent(command.id(), new CompletableFuture<>());
    thread.setDaemon(true);
    thread.start();
  }

  private void run(Command command) {
    try {
      runClient(command, command.get("do"));
    } catch (CancellationException e) {
      command.emit("cancelled");
    } catch (RuntimeException e) {
      command.fail(e);
    }
  }

  private void runClient(Command command, String verb) {
    switch (verb) {
      case "open" -> open(command);
      case "close" -> {
        client.close(command.drain());
        command.emit("closed");
      }
      case "cancel" -> threads.get(command.id()).interrupt();
      case "request" -> {
        Response response =
            client.request(command.get("method"), command.get("path"), command.get("body"));
        command.emit("response", "status", response.status(), "body", response.json());
      }
      case "events" ->
          follow(
              client.events(command.get("path")),
              event -> command.emit("event", "event", event.name(), "body", event.data()));
      case "start_member" -> {
        testMember = TestMember.start();
        command.emit("member", "url", testMember.url());
      }
      case "member" -> {
        actOnMember(command, command.get("action"));
        command.emit("done");
      }
      default -> runLocks(command, verb);
    }
  }

  private void actOnMember(Command command, String action) {
    String name = command.name();
    switch (action) {
      case "lose_lock" -> testMember.loseLock(client, name);
      case "lose_leadership" -> testMember.loseLeadership(client, name);
      case "fire_tick" ->
          command
              .integer("due")
              .ifPresentOrElse(
                  due -> testMember.fireTick(client, name, Instant.ofEpochSecond(due)),
                  () -> testMember.fireTick(client, name));
      case "start_outage" -> testMember.startOutage();
      case "end_outage" -> testMember.endOutage();
      case "close" -> testMember.close();
      default -> throw new IllegalArgumentException("unknown action " + action);
    }
  }

  private void runLocks(Command command, String verb) {
    String name = command.name();
    var options =
        new LockOptions(
            command.maxWait(), command.duration("hold_at_most").orElse(null), command.get("meta"));
    switch (verb) {
      case "lock" -> hold(command, client.lock(name, options));
      case "try_lock" ->
          client
              .tryLock(name)
              .ifPresentOrElse(held -> hold(command, held), () -> command.emit("busy"));
      case "lock_jobs" -> lockJobs(command);
      case "locks" -> holdAll(command, client.locks(command.get("names"), options));
      case "rw_lock" -> {
        ReadWriteLock lock = client.rwLock(name);
        hold(
            command, command.get("mode").equals("read") ? lock.read(options) : lock.write(options));
      }
      case "semaphore" -> {
        Semaphore semaphore = client.semaphore(name, command.integer("limit").orElseThrow());
        hold(command, semaphore.acquire(command.integer("permits").orElse(1), options));
      }
      case "check" -> {
        if (result(command.id()) instanceof HeldLocks all) {
          all.check();
        } else {
          ((Held) result(command.id())).check();
        }
        command.emit("holds");
      }
      case "release" -> {
        Object result = result(command.id());
        if (result instanceof Held held) {
          held.close();
        } else if (result instanceof HeldLocks all) {
          all.close();
        } else {
          ((Group.Membership) result).close();
        }
        command.emit("released");
      }
      case "elect" ->
          hold(command, client.election(name).campaign(command.get("value"), command.maxWait()));
      case "run_election" -> {
        var gate = new CompletableFuture<Void>();
        HealthCheck health = command.text("health").map(Driver::leaderHealth).orElse(null);
        Worker worker =
            client
                .election(name)
                .run(command.get("value"), term -> lead(command, term, gate), health);
        keep(command, new GatedWorker(worker, gate));
      }
      case "leader" -> emitLeader(command, client.election(name).leader());
      case "observe" ->
          follow(client.election(name).observe(), leader -> emitLeader(command, leader));
      case "join" -> {
        keep(command, client.group(name).join(command.get("value")));
        command.emit("joined");
      }
      case "members" -> emitMembers(command, client.group(name).members());
      case "observe_group" ->
          follow(client.group(name).observe(), members -> emitMembers(command, members));
      default -> runBarriers(command, verb);
    }
  }

  private static void emitMembers(Command command, List<Group.Member> members) {
    command.emit("members", "values", members.stream().map(Group.Member::value).toList());
  }

  private void runBarriers(Command command, String verb) {
    String name = command.name();
    String party = command.get("party");
    Duration ttl = command.duration("ttl").orElse(null);
    int count = command.integer("count").orElse(0);
    int round = command.integer("round").orElse(1);
    switch (verb) {
      case "barrier_arrive" -> {
        client.barrier(name, ttl).arrive(party, count);
        command.emit("done");
      }
      case "barrier_wait" -> {
        if (command.integer("round").isPresent()) {
          client.barrier(name).await(round, command.maxWait());
        } else {
          client.barrier(name).await(command.maxWait());
        }
        command.emit("passed");
      }
      case "barrier_arrive_and_wait" -> {
        client.barrier(name, ttl).arriveAndWait(party, count, round, command.maxWait());
        command.emit("passed");
      }
      case "barrier_abort" -> {
        client.barrier(name, ttl).abort(command.get("reason"));
        command.emit("done");
      }
      case "counter_set" -> {
        client.counter(name).set(command.get("value"));
        command.emit("done");
      }
      case "counter_add" ->
          command.emit("counter", "value", client.counter(name).add(command.get("by")));
      case "counter_get" -> command.emit("counter", "value", client.counter(name).get());
      default -> runData(command, verb);
    }
  }

  private void runData(Command command, String verb) {
    switch (verb) {
      case "send" -> {
        var options =
            new SendOptions(command.duration("delay").orElse(null), command.get("idempotency_key"));
        client.queue(command.get("queue")).send(command.data(), options);
        command.emit("sent");
      }
      case "work", "every" -> work(command);
      case "finish" -> ((GatedWorker) result(command.id())).gate.complete(null);
      case "stop" -> {
        ((GatedWorker) result(command.id())).worker.stop(command.drain());
        command.emit("stopped");
      }
      case "config" -> config(command);
      case "crash" -> {
        ((Settings<?>) result(command.id())).reportFailure(new IllegalStateException("crashed"));
        client.close();
        command.emit("closed");
      }
      case "settings" -> emitSettings(command, "settings");
      case "setting" -> {
        var values = (Map<?, ?>) ((Settings<?>) result(command.id())).values();
        command.emit("setting", "value", values.get(command.get("key")));
      }
      case "publish" -> publish(command);
      case "kv_get" ->
          client
              .kv()
              .get(command.get("key"))
              .ifPresentOrElse(
                  entry ->
                      command.emit("entry", "data", entry.value(), "revision", entry.revision()),
                  () -> command.emit("entry", "data", null));
      case "kv_put" -> {
        Held fence = (Held) command.text("fence").map(this::result).orElse(null);
        var options = new WriteOptions(command.get("if_revision"), fence, null);
        command.emit(
            "written", "revision", client.kv().put(command.get("key"), command.data(), options));
      }
      case "kv_delete" -> {
        client.kv().delete(command.get("key"));
        command.emit("done");
      }
      case "kv_watch" ->
          follow(
              client.kv().watch(command.get("prefix")),
              change ->
                  command.emit("change", "key", change.key(), "data", change.value().orElse(null)));
      default -> throw new IllegalArgumentException("no such command: " + verb);
    }
  }

  private void open(Command command) {
    List<String> endpoints = command.get("endpoints");
    Quorate.Builder builder =
        testMember == null
            ? Quorate.builder().endpoints(endpoints.toArray(String[]::new))
            : testMember.builder();
    builder.onState(state -> command.emit("state", "state", state.name().toLowerCase(Locale.ROOT)));
    if (command.isTrue("endpoints_in_order")) {
      builder.endpointsInOrder(true);
    }
    command.text("namespace").ifPresent(builder::namespace);
    command.text("name").ifPresent(builder::name);
    command.duration("ttl").ifPresent(builder::ttl);
    command.duration("timeout").ifPresent(builder::timeout);
    command.text("ca").map(Path::of).ifPresent(builder::caFile);
    command.text("session_dir").map(Path::of).ifPresent(builder::sessionDir);
    command.text("user").ifPresent(user -> builder.password(user, command.get("password")));
    command.text("token_file").ifPresent(file -> builder.token(() -> read(file)));
    trace = command.text("traceparent").map(Driver::remoteParent).orElse(Context.root());
    client = builder.build();
    command.emit("open");
  }

  private void hold(Command command, Held held) {
    keep(command, held);
    command.emit("held", "token", held.token());
    held.lost().thenRun(() -> command.emit("lost"));
  }

  private void holdAll(Command command, HeldLocks all) {
    keep(command, all);
    command.emit("held", "tokens", all.tokens());
    all.lost().thenRun(() -> command.emit("lost"));
  }

  private void lockJobs(Command command) {
    for (int job = 0; job < command.integer("jobs").orElseThrow(); job++) {
      Held held = client.lock(command.name());
      results.get(command.id()).obtrudeValue(held);
      command.emit("held", "token", held.token());
    }
  }

  private void work(Command command) {
    var gate = new CompletableFuture<Void>();
    Handler<Message> handler = message -> handle(command, message, gate);
    var options =
        new WorkOptions(
            command.integer("workers").orElse(1),
            command.integer("max_attempts").orElse(null),
            command.duration("timeout").orElse(null),
            error -> command.emit("on_error", "message", error.toString()));
    ZoneId zone = command.text("time_zone").map(ZoneId::of).orElse(ZoneOffset.UTC);
    Worker worker =
        command.get("do").equals("work")
            ? client.queue(command.get("queue")).work(handler, options)
            : client.every(command.name(), command.get("cron"), handler, zone, options);
    keep(command, new GatedWorker(worker, gate));
    command.emit("working");
  }

  private void config(Command command) {
    String name = command.get("set");
    var options =
        ConfigOptions.DEFAULT
            .withSecrets(command.isTrue("secrets"))
            .withCache(command.text("cache").map(Path::of).orElse(null))
            .withHealth(command.isTrue("health") ? () -> checkHealth(command) : null)
            .withApplyTimeout(
                command.duration("apply_timeout").orElse(ConfigOptions.DEFAULT.applyTimeout()));
    Class<? extends Record> model = command.isTrue("model") ? Pool.class : Table.class;
    keep(
        command,
        command.get("model") != null
            ? client.config(name, model, values -> apply(command, values), options)
            : client.config(name, values -> apply(command, values), options));
    emitSettings(command, "ready");
  }

  private void publish(Command command) {
    List<String> secret = Objects.requireNonNullElse(command.get("secret"), List.of());
    var options =
        PublishOptions.DEFAULT
            .withSecret(secret.toArray(String[]::new))
            .withAllowExposed(command.isTrue("allow_exposed"));
    command.emit(
        "published", "version", client.publish(command.get("set"), command.get("values"), options));
  }

  private void emitSettings(Command command, String event) {
    Settings<?> settings = (Settings<?>) result(command.id());
    command.emit(
        event,
        "stale",
        settings.isStale(),
        "version",
        settings.version(),
        "values",
        items(settings.values()));
  }

  private void keep(Command command, Object result) {
    results.get(command.id()).complete(result);
  }

  private Object result(String id) {
    return results.get(id).join();
  }

  private static void handle(Command command, Message message, CompletableFuture<Void> gate)
      throws Exception {
    command.emit(
        "message", "data", message.value(), "attempt", message.attempt(), "token", message.token());
    String mode = command.get("mode");
    if (mode.equals("fail") || (mode.equals("fail-first") && message.attempt() == 1)) {
      throw new IOException("refused");
    }
    if (mode.equals("stubborn")) {
      message.lost().toCompletableFuture().join();
      command.emit("told");
      gate.join();
      command.emit("aborted");
    }
    if (mode.equals("gate")) {
      try {
        gate.get();
      } catch (InterruptedException e) {
        command.emit("aborted");
        throw e;
      }
    }
  }

  private static void lead(Command command, Election.Term term, CompletableFuture<Void> gate) {
    command.emit("leading", "token", term.token());
    term.awaitEnd(Duration.ofDays(1));
    if (command.isTrue("stubborn")) {
      command.emit("told");
      gate.join();
    }
    command.emit("deposed");
  }

  private static HealthCheck leaderHealth(String file) {
    return () -> {
      try {
        while (Files.readString(Path.of(file)).contains("hang")) {
          Thread.sleep(20);
        }
      } catch (NoSuchFileException e) {
        return;
      }
      throw new IOException("sick");
    };
  }

  private static void apply(Command command, Object values) throws Exception {
    Map<?, ?> map = values instanceof Map<?, ?> items ? items : Map.of();
    if (Boolean.TRUE.equals(map.get("block"))) {
      command.emit("blocked");
      while (hasGate(command)) {
        Thread.sleep(20);
      }
    }
    if (Boolean.TRUE.equals(map.get("refuse"))) {
      throw new IOException(
          map.containsKey("password") ? "refused " + map.get("password") : "refused");
    }
    command.emit("applied", "values", items(values));
  }

  private static void checkHealth(Command command) throws IOException {
    if (hasGate(command)) {
      throw new IOException("sick");
    }
  }

  private static boolean hasGate(Command command) {
    return command.text("gate").map(Path::of).filter(Files::exists).isPresent();
  }

  private static Object items(Object values) {
    return values instanceof Pool pool ? Map.of("pool.size", pool.poolSize) : values;
  }

  private static void emitLeader(Command command, Optional<Election.Leader> current) {
    current.ifPresentOrElse(
        leader ->
            command.emit(
                "leader", "value", leader.value(), "name", leader.name(), "token", leader.token()),
        () -> command.emit("leader", "value", null));
  }

  private static <T> void follow(Subscription<T> subscription, Consumer<T> emit) {
    try (subscription) {
      subscription.forEach(emit);
    }
  }

  private static Context remoteParent(String traceparent) {
    String[] parts = traceparent.split("-");
    return Context.root()
        .with(
            Span.wrap(
                SpanContext.createFromRemoteParent(
                    parts[1], parts[2], TraceFlags.getSampled(), TraceState.getDefault())));
  }

  private static String read(String file) {
    try {
      return Files.readString(Path.of(file));
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
