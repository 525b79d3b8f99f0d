package quorate.tests;

import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonParser;
import com.sun.net.httpserver.HttpServer;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.NullSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.MapConfigurationPropertySource;
import quorate.Quorate;
import quorate.spring.QuorateProperties;

/**
 * Tests that the client never leaks credentials, and never falls back to plaintext or to different
 * credentials.
 */
class CredentialsTest extends MemberFixture {
  /** The first byte of a TLS connection (RFC 8446, section 5.1). */
  private static final int HANDSHAKE_RECORD = 22;

  private static final String SECRET = "hunter2";

  @Test
  void endpointsDefaultToHttpsWhenTlsContextIsSet() throws Exception {
    Quorate.Builder builder = Quorate.builder().sslContext(SSLContext.getDefault());
    try (var listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
        Quorate secure = builder.endpoints("127.0.0.1:" + listener.getLocalPort()).build()) {
      CompletableFuture.runAsync(() -> secure.counter("hits").add(1));
      try (Socket connection = listener.accept()) {
        assertEquals(HANDSHAKE_RECORD, connection.getInputStream().read());
      }
    }
  }

  @Test
  void tlsContextRejectsHttpEndpoint() throws Exception {
    Quorate.Builder builder = Quorate.builder().sslContext(SSLContext.getDefault());
    builder.endpoints("https://n1:2379", "http://n2:2379");
    var error = assertThrows(IllegalArgumentException.class, builder::build);
    assertTrue(error.getMessage().contains("http://n2:2379"), error.getMessage());
  }

  @ParameterizedTest
  @NullSource
  @ValueSource(strings = {"", "\n"})
  void emptyTokenIsRejected(String token) {
    try (Quorate other = MEMBER.builder().token(() -> token).build()) {
      assertThrows(IllegalArgumentException.class, () -> other.counter("hits").add(1));
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"quorate.token", "quorate.user"})
  void emptyCredentialPropertyIsRejected(String property) {
    assertThrows(IllegalArgumentException.class, bind(Map.of(property, ""))::toBuilder);
  }

  @Test
  void tokenIsTrimmed(@TempDir Path directory) throws Exception {
    String token = " \t" + SECRET + " \r\n";
    Path file = Files.writeString(directory.resolve("token"), token);
    for (Quorate.Builder builder :
        List.of(
            Quorate.builder().token(() -> token),
            bind(Map.of("quorate.token", token)).toBuilder(),
            bind(Map.of("quorate.token-file", file)).toBuilder())) {
      assertEquals("Bearer " + SECRET, sentCredential(builder));
    }
  }

  @Test
  void tokenFileMustBeUtf8WithOptionalByteOrderMark(@TempDir Path directory) throws Exception {
    Path file = Files.writeString(directory.resolve("token"), "\uFEFF" + SECRET + "\r\n");
    QuorateProperties properties = bind(Map.of("quorate.token-file", file));
    assertEquals("Bearer " + SECRET, sentCredential(properties.toBuilder()));
    Files.writeString(file, SECRET, UTF_16);
    try (Quorate other = properties.toBuilder().endpoints(MEMBER.url().toString()).build()) {
      var error = assertThrows(IllegalArgumentException.class, () -> other.counter("hits").add(1));
      assertTrue(error.getMessage().contains("UTF-16"), error.getMessage());
    }
  }

  @Test
  void passwordLosesOnlyTrailingLineBreaks() throws Exception {
    String password = "\n " + SECRET + "é\t ";
    var properties = bind(Map.of("quorate.user", "ann", "quorate.password", password + "\r\n\n"));
    assertEquals(password, sentCredential(properties.toBuilder()));
    assertFalse(properties.toString().contains(SECRET));
  }

  @ParameterizedTest
  @ValueSource(strings = {"\n", "\r\n ", "\177", "é", "€"})
  void malformedTokenIsRejectedWithoutBeingQuoted(String character) {
    String token = SECRET + character + SECRET;
    try (Quorate other = MEMBER.builder().token(() -> token).build()) {
      assertRejectsToken(() -> other.counter("hits").add(1));
    }
    var properties = bind(Map.of("quorate.token", token));
    assertRejectsToken(properties::toBuilder);
    assertFalse(properties.toString().contains(SECRET));
  }

  /** This runs in its own JVM because log levels are fixed at startup. */
  static class Program {
    public static void main(String[] arguments) {
      for (var builder : List.of(Quorate.builder(), Quorate.builder().password("ann", SECRET))) {
        try (Quorate client = builder.endpoints(arguments).build()) {
          client.kv().get("missing");
        }
      }
    }
  }

  @Test
  void debugLogsDoNotContainCredentials() throws Exception {
    var program =
        new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
            "-XX:TieredStopAtLevel=1",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=trace",
            "--class-path=" + System.getProperty("java.class.path"),
            Program.class.getName(),
            MEMBER.url());
    program.environment().keySet().removeIf(name -> name.startsWith("QUORATE"));
    program.environment().put("QUORATE_TOKEN", SECRET + "\n");
    Process process = program.redirectErrorStream(true).start();
    try {
      String log = new String(process.getInputStream().readAllBytes(), UTF_8);
      assertEquals(0, process.waitFor(), log);
      assertTrue(log.contains("DEBUG"), log);
      assertFalse(log.contains(SECRET), log);
    } finally {
      process.destroyForcibly();
    }
  }

  private static QuorateProperties bind(Map<String, ?> properties) {
    var source = new MapConfigurationPropertySource(properties);
    return new Binder(source).bindOrCreate("quorate", QuorateProperties.class);
  }

  private static void assertRejectsToken(Executable call) {
    var error = assertThrows(IllegalArgumentException.class, call);
    assertTrue(error.getMessage().contains("HTTP header"), error.getMessage());
    assertFalse(error.getMessage().contains(SECRET), error.getMessage());
    assertNull(error.getCause());
  }

  /** Returns the password or the Authorization header from the client's first request. */
  private static String sentCredential(Quorate.Builder builder) throws Exception {
    var received = new CopyOnWriteArrayList<String>();
    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext(
        "/",
        exchange -> {
          String body = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
          received.add(
              body.isEmpty()
                  ? exchange.getRequestHeaders().getFirst("Authorization")
                  : JsonParser.parseString(body).getAsJsonObject().get("password").getAsString());
          exchange.getResponseHeaders().set("Revision", "1");
          exchange.sendResponseHeaders(200, 0);
          exchange.getResponseBody().write("{\"token\": \"issued\"}".getBytes(UTF_8));
          exchange.close();
        });
    server.start();
    try (Quorate other = builder.endpoints("127.0.0.1:" + server.getAddress().getPort()).build()) {
      other.request("GET", "/v1/me", null);
      return received.get(0);
    } finally {
      server.stop(0);
    }
  }
}
