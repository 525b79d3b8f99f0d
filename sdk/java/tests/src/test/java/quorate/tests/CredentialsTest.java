package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.NullSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.MapConfigurationPropertySource;
import quorate.Quorate;
import quorate.spring.QuorateProperties;

/** The client never falls back to clear text, or to other credentials. */
class CredentialsTest extends MemberFixture {
  /** The first byte of a TLS connection: RFC 8446, section 5.1. */
  private static final int HANDSHAKE_RECORD = 22;

  @Test
  void aTlsContextMakesHttpsTheDefault() throws Exception {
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
  void aTlsContextRefusesHttp() throws Exception {
    Quorate.Builder builder = Quorate.builder().sslContext(SSLContext.getDefault());
    builder.endpoints("https://n1:2379", "http://n2:2379");
    var error = assertThrows(IllegalArgumentException.class, builder::build);
    assertTrue(error.getMessage().contains("http://n2:2379"), error.getMessage());
  }

  @ParameterizedTest
  @NullSource
  @ValueSource(strings = {"", "\n"})
  void anEmptyTokenIsAnError(String token) {
    try (Quorate other = MEMBER.builder().token(() -> token).build()) {
      assertThrows(IllegalArgumentException.class, () -> other.counter("hits").add(1));
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"quorate.token", "quorate.user"})
  void anEmptyCredentialPropertyIsAnError(String property) {
    var source = new MapConfigurationPropertySource(Map.of(property, ""));
    var properties = new Binder(source).bindOrCreate("quorate", QuorateProperties.class);
    assertThrows(IllegalArgumentException.class, properties::toBuilder);
  }
}
