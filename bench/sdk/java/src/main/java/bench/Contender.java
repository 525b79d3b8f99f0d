package bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;
import org.apache.hc.client5.http.impl.classic.AbstractHttpClientResponseHandler;
import org.apache.hc.client5.http.impl.classic.CloseableHttpClient;
import org.apache.hc.client5.http.impl.classic.HttpClients;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManagerBuilder;
import org.apache.hc.core5.http.ContentType;
import org.apache.hc.core5.http.HttpEntity;
import org.apache.hc.core5.http.io.entity.EntityUtils;
import org.apache.hc.core5.http.io.support.ClassicRequestBuilder;
import quorate.Quorate;

/**
 * Runs lock cycles with the SDK, Curator, or a bare Apache HttpClient. See {@code
 * bench/sdk/README.md}.
 */
public final class Contender {
  /** One library's client, which acquires and releases the named lock. */
  private interface Client {
    void cycle(String name) throws Exception;
  }

  private static final int CONNECTIONS_MAX = 64;

  private Contender() {}

  public static void main(String[] args) throws Exception {
    String library = args[0];
    String address = args[1];
    List<Client> clients = new ArrayList<>();
    var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      String[] words = line.split(" ");
      boolean isContended = words[0].equals("contended");
      int workers = Integer.parseInt(words[1]);
      while (clients.size() < (isContended ? workers : 1)) {
        clients.add(connect(library, address));
      }
      long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(Long.parseLong(words[2]));
      List<Callable<Long>> loops = new ArrayList<>();
      for (int worker = 0; worker < workers; worker++) {
        Client client = clients.get(isContended ? worker : 0);
        String name = isContended ? "contended" : "own-" + worker;
        loops.add(() -> loop(client, name, end));
      }
      System.out.println(sum(loops));
    }
  }

  private static long loop(Client client, String name, long end) throws Exception {
    long cycles = 0;
    for (; System.nanoTime() < end; cycles++) {
      client.cycle(name);
    }
    return cycles;
  }

  private static long sum(List<Callable<Long>> loops) throws Exception {
    try (ExecutorService threads = Executors.newCachedThreadPool()) {
      long cycles = 0;
      for (Future<Long> loop : threads.invokeAll(loops)) {
        cycles += loop.get();
      }
      return cycles;
    }
  }

  private static Client connect(String library, String address) throws Exception {
    return switch (library) {
      case "sdk" -> sdk(address);
      case "curator" -> curator(address);
      case "bare" -> bare(address);
      default -> throw new IllegalArgumentException(library);
    };
  }

  private static Client sdk(String address) {
    Quorate quorate = Quorate.builder().endpoints(address).build();
    return name -> quorate.lock(name).close();
  }

  private static Client curator(String address) throws InterruptedException {
    CuratorFramework curator = CuratorFrameworkFactory.newClient(address, new RetryOneTime(100));
    curator.start();
    curator.blockUntilConnected();
    return name -> {
      InterProcessMutex lock = new InterProcessMutex(curator, "/locks/" + name);
      lock.acquire();
      lock.release();
    };
  }

  private static Client bare(String address) {
    CloseableHttpClient http =
        HttpClients.createMinimal(
            PoolingHttpClientConnectionManagerBuilder.create()
                .setMaxConnPerRoute(CONNECTIONS_MAX)
                .setMaxConnTotal(CONNECTIONS_MAX)
                .build());
    var text =
        new AbstractHttpClientResponseHandler<String>() {
          @Override
          public String handleEntity(HttpEntity entity) throws IOException {
            return new String(EntityUtils.toByteArray(entity, Integer.MAX_VALUE), UTF_8);
          }
        };
    String session = System.getenv("SESSION");
    return name -> {
      String id = session + "." + UUID.randomUUID();
      String url = "http://" + address + "/v1/locks/" + name + "/claims/" + id;
      var put =
          ClassicRequestBuilder.put(url)
              .setEntity("{\"keep_position\":true}", ContentType.APPLICATION_JSON);
      JsonObject claim = JsonParser.parseString(http.execute(put.build(), text)).getAsJsonObject();
      http.execute(
          ClassicRequestBuilder.delete(url)
              .addHeader("If-Match", "\"" + claim.get("token") + "\"")
              .build(),
          text);
    };
  }
}
