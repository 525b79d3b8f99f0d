package quorate.tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import net.javacrumbs.shedlock.core.LockConfiguration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import quorate.Quorate;
import quorate.UnavailableException;
import quorate.shedlock.QuorateLockProvider;

/**
 * Tests which raw requests are resent, using a fake member that drops the first response to each
 * request.
 */
class WritesTest {
  private static final Duration LONG = Duration.ofMinutes(5);

  private final Set<String> seen = ConcurrentHashMap.newKeySet();
  private HttpServer member;
  private Quorate client;

  @BeforeEach
  void start() throws IOException {
    member = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    member.createContext("/", this::respond);
    member.start();
    client = Quorate.builder().endpoints("127.0.0.1:" + member.getAddress().getPort()).build();
  }

  @AfterEach
  void stop() {
    client.close();
    member.stop(0);
  }

  @ParameterizedTest
  @CsvSource({"PUT, counters/a,", "DELETE, /v1/kv/a,", "POST, /v1/tokens,", "POST, /v3/kv/put, k"})
  void overwriteIsNotResentOnReusedConnection(String method, String path, String key) {
    seen.add("PUT /v1/kv/first");
    send("PUT", "/v1/kv/first", null);
    var error = assertThrows(UnavailableException.class, () -> send(method, path, key));
    assertTrue(error.isOutcomeUnknown());
  }

  @ParameterizedTest
  @CsvSource({"GET, /v1/kv/a,", "POST, counters/a/increments,", "PUT, counters/a, k"})
  void readsAndWritesWithIdempotencyKeyAreResent(String method, String path, String key) {
    assertEquals(200, send(method, path, key));
  }

  @Test
  void shedLockSurvivesLostResponses() {
    var job = new LockConfiguration(Instant.now(), "job", LONG, Duration.ZERO);
    new QuorateLockProvider(client).lock(job).orElseThrow().unlock();
  }

  private int send(String method, String path, String key) {
    Map<String, String> headers = key == null ? Map.of() : Map.of("idempotency-key", key);
    return client.request(method, path, null, headers).status();
  }

  private void respond(HttpExchange exchange) throws IOException {
    if (seen.add(exchange.getRequestMethod() + " " + exchange.getRequestURI())) {
      throw new IOException("this closes the connection");
    }
    try (exchange) {
      exchange.getResponseHeaders().set("Revision", "1");
      exchange.sendResponseHeaders(200, 0);
      exchange.getResponseBody().write("{\"token\": 1}".getBytes(UTF_8));
    }
  }
}
