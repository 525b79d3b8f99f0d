package bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.LongAdder;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

/** Repeats an operation with the SDK or with Curator. See {@code bench/sdk/README.md}. */
public final class Contender {
  record Command(String recipe, String name, int callers, int size, int backlog, int millis) {
    static Command parse(String line) {
      String[] words = line.split(" ");
      return new Command(
          words[0],
          words[1],
          Integer.parseInt(words[2]),
          Integer.parseInt(words[3]),
          Integer.parseInt(words[4]),
          Integer.parseInt(words[5]));
    }
  }

  interface Library {
    /** Performs the command's operation once, as one of its callers. */
    void perform(Command command, int caller) throws Exception;
  }

  interface Work {
    void run(int index) throws Exception;
  }

  private static final ExecutorService THREADS =
      Executors.newCachedThreadPool(Thread.ofPlatform().daemon().factory());

  private Contender() {}

  public static void main(String[] args) throws Exception {
    Library library =
        switch (args[0]) {
          case "sdk" -> new Recipes(args[1]);
          case "curator" -> curator(args[1]);
          default -> throw new IllegalArgumentException(args[0]);
        };
    var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      System.out.println(run(library, Command.parse(line)));
    }
  }

  private static long run(Library library, Command command) throws Exception {
    long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(command.millis());
    var count = new LongAdder();
    together(
        command.callers(),
        caller -> {
          do {
            library.perform(command, caller);
            count.increment();
          } while (System.nanoTime() < end);
        });
    return count.sum();
  }

  static void together(int count, Work work) throws Exception {
    List<Callable<Void>> tasks = new ArrayList<>();
    for (int i = 0; i < count; i++) {
      int index = i;
      tasks.add(() -> {
        work.run(index);
        return null;
      });
    }
    for (Future<Void> task : THREADS.invokeAll(tasks)) {
      task.get();
    }
  }

  private static Library curator(String address) throws InterruptedException {
    CuratorFramework curator = CuratorFrameworkFactory.newClient(address, new RetryOneTime(100));
    curator.start();
    curator.blockUntilConnected();
    return (command, caller) -> {
      if (!command.recipe().equals("lock")) {
        throw new IllegalArgumentException(command.recipe());
      }
      var lock = new InterProcessMutex(curator, "/" + command.name() + "/" + caller);
      lock.acquire();
      lock.release();
    };
  }
}
