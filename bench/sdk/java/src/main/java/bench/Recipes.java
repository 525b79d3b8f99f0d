package bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import bench.Contender.Command;
import java.time.Duration;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import quorate.Barrier;
import quorate.ConfigOptions;
import quorate.Group;
import quorate.Quorate;
import quorate.ReadWriteLock;
import quorate.WorkOptions;

/** Performs each of the benchmark's operations with the SDK. */
public final class Recipes implements Contender.Library {
  /** One part of the typed model. */
  public record Section(
      String item0,
      String item1,
      String item2,
      String item3,
      String item4,
      String item5,
      String item6,
      String item7,
      String item8,
      String item9,
      String item10,
      String item11,
      String item12,
      String item13,
      String item14,
      String item15,
      String item16,
      String item17,
      String item18,
      String item19) {}

  /** The typed model. */
  public record Model(
      Section part0,
      Section part1,
      Section part2,
      Section part3,
      Section part4,
      Section part5,
      Section part6,
      Section part7,
      Section part8,
      Section part9) {}

  private static final String VALUE = "v".repeat(64);

  private final String address;
  private final Map<Integer, Quorate> clients = new ConcurrentHashMap<>();
  private final Map<String, Semaphore> subscriptions = new ConcurrentHashMap<>();

  Recipes(String address) {
    this.address = address;
  }

  @Override
  public void perform(Command command, int caller) throws Exception {
    String name = command.name();
    String own = name + "/" + caller;
    Quorate shared = client(0);
    switch (command.recipe()) {
      case "lock" -> shared.lock(own).close();
      case "contended" -> client(caller).lock(name).close();
      case "rwlock" -> {
        ReadWriteLock lock = client(caller).rwLock(name);
        (caller == 0 ? lock.write() : lock.read()).close();
      }
      case "semaphore" -> client(caller).semaphore(name, 4).acquire().close();
      case "election" -> client(caller).election(name).campaign(VALUE).close();
      case "barrier" -> passBarrier(command.size());
      case "counter" -> shared.counter(name).add(1);
      case "group" -> visit(shared.group(name), command.size());
      case "send" -> shared.queue(name).send(VALUE);
      case "queue" -> drain(command);
      case "config", "typed" -> change(command);
      case "put" -> shared.kv().put(own, VALUE.getBytes(UTF_8));
      case "get" -> shared.kv().get(own).orElseThrow();
      case "list" -> expect(shared.kv().list(name + "/").size(), command.size());
      default -> throw new IllegalArgumentException(command.recipe());
    }
  }

  private Quorate client(int number) {
    return clients.computeIfAbsent(number, _ -> Quorate.builder().endpoints(address).build());
  }

  private void passBarrier(int parties) throws Exception {
    String name = UUID.randomUUID().toString();
    Contender.together(
        parties,
        party -> {
          Barrier barrier = client(party).barrier(name);
          barrier.arriveAndWait(String.valueOf(party), parties, 1, Duration.ofMinutes(1));
          barrier.arriveAndWait(String.valueOf(party), parties, 2, Duration.ofMinutes(1));
        });
  }

  private static void visit(Group group, int size) {
    try (var _ = group.join(VALUE)) {
      expect(group.members().size(), size + 1);
    }
  }

  private void drain(Command command) throws InterruptedException {
    var left = new CountDownLatch(command.backlog());
    WorkOptions options = WorkOptions.DEFAULT.withWorkers(command.size());
    try (var _ = client(0).queue(command.name()).work(_ -> left.countDown(), options)) {
      left.await();
    }
  }

  /** Publishes a change and waits for it to arrive. */
  private void change(Command command) throws InterruptedException {
    Semaphore applied = subscriptions.computeIfAbsent(command.name(), _ -> subscribe(command));
    client(0).publish(command.name(), Map.of("part0.item0", UUID.randomUUID().toString()));
    applied.acquire();
  }

  private Semaphore subscribe(Command command) {
    var applied = new Semaphore(0);
    if (command.recipe().equals("typed")) {
      client(0).config(command.name(), Model.class, _ -> applied.release(), ConfigOptions.DEFAULT);
    } else {
      client(0).config(command.name(), _ -> applied.release(), ConfigOptions.DEFAULT);
    }
    applied.acquireUninterruptibly();
    return applied;
  }

  private static void expect(int got, int wanted) {
    if (got != wanted) {
      throw new IllegalStateException("got " + got + " results, but expected " + wanted);
    }
  }
}
