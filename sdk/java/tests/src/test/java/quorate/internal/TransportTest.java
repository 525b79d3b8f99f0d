package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.abort;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketAddress;
import java.net.URI;
import java.net.UnknownHostException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Tests endpoint selection with fake members and a fake resolver. */
class TransportTest {
  private static final long GENEROUS_MS = 60_000;

  private final Signal closed = new Signal();
  private final Background background = new Background(state -> {}, error -> {});
  private final Call call = Call.within(GENEROUS_MS, closed);
  private volatile InetAddress[] records;

  @AfterEach
  void close() {
    closed.fire();
  }

  @Test
  void timeoutDuringKeepalivesReroutesRequestsButDoesNotTriggerFailover() throws Exception {
    try (var silent = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"))) {
      String healthy = "127.0.0.1:" + member("127.0.0.1", 0);
      var transport =
          transport(
              "127.0.0.1:" + silent.getLocalPort() + "," + healthy, InetAddress::getAllByName);
      Route current = transport.endpoints.current();
      transport.endpoints.beginKeepalives();
      failOnce(transport, 100);
      assertEquals(healthy, hostOfAttempt(transport));
      assertEquals(current, transport.endpoints.current());

      transport.endpoints.endKeepalives();
      failOnce(transport, 100);
      assertNotEquals(current, transport.endpoints.current());
    }
  }

  @Test
  void handshakeShedByServerDoesNotTriggerFailover() throws Exception {
    try (var busy = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"))) {
      var transport =
          transport("https://127.0.0.1:" + busy.getLocalPort(), InetAddress::getAllByName);
      Route current = transport.endpoints.current();
      transport.endpoints.beginKeepalives();
      background.execute(() -> shed(busy));
      assertInstanceOf(Setup.ShedException.class, failOnce(transport, GENEROUS_MS).getCause());
      assertEquals(current, transport.endpoints.current());
      assertTrue(transport.reconnects.windowMs() >= 10_000);
    }
  }

  @Test
  void unresponsiveAddressFailsOverToOtherResolvedAddresses() throws Exception {
    InetAddress silentAddress = InetAddress.getByName("127.0.0.1");
    try (var silent = new ServerSocket(0, 50, silentAddress)) {
      String name = "quorate.test:" + memberOrAbort("127.0.0.2", silent.getLocalPort());
      setRecords("127.0.0.1", "127.0.0.2");
      Transport transport;
      // The order is random, so repeat until the silent address comes first.
      do {
        transport = transport(name, host -> records);
        transport.endpoints.current().endpoint().name.lookUp().join();
      } while (!transport.endpoints.current().endpoint().addresses.contains(silentAddress));
      failOnce(transport, 100);
      assertEquals(name, hostOfAttempt(transport));
    }
  }

  @Test
  void failureTriggersNewDnsLookup() throws Exception {
    String name = "quorate.test:" + member("127.0.0.1", 0);
    setRecords("::1");
    var transport = transport(name, host -> records);
    failOnce(transport, GENEROUS_MS);
    setRecords("127.0.0.1");
    assertEquals(name, new String(transport.send(request(), call).body(), UTF_8));
    assertEquals(1, transport.endpoints.inFailoverOrder().size());
  }

  @Test
  void unresolvableHostDoesNotBlockOtherEndpoints() throws Exception {
    String healthy = "127.0.0.1:" + member("127.0.0.1", 0);
    var end = new CompletableFuture<Void>();
    closed.listen(() -> end.complete(null));
    Name.Resolver resolver =
        host -> {
          if (host.equals("hangs.test")) {
            end.join();
          }
          if (host.endsWith(".test")) {
            throw new UnknownHostException(host);
          }
          return InetAddress.getAllByName(host);
        };
    var transport = transport("hangs.test:1,fails.test:1," + healthy, resolver);
    failOnce(transport, 100);
    assertInstanceOf(UnknownHostException.class, failOnce(transport, GENEROUS_MS).getCause());
    assertEquals(healthy, hostOfAttempt(transport));
  }

  @Test
  void localhostConnectsOnFirstAttempt() throws Exception {
    String name = "localhost:" + member("127.0.0.1", 0);
    assertEquals(name, hostOfAttempt(transport(name, InetAddress::getAllByName)));
  }

  @Test
  void connectFallsBackToIpv6WithinSameAttempt() throws Exception {
    String name = "quorate.test:" + memberOrAbort("::1", 0);
    setRecords("::1", "127.0.0.1");
    var transport = transport(name, host -> records);
    assertEquals(name, hostOfAttempt(transport));
    assertEquals(1, transport.endpoints.inFailoverOrder().size());
  }

  @Test
  void jvmProxySettingsAreIgnored() throws Exception {
    int port = member("127.0.0.1", 0);
    List<URI> asked = new CopyOnWriteArrayList<>();
    ProxySelector original = ProxySelector.getDefault();
    ProxySelector.setDefault(
        new ProxySelector() {
          @Override
          public List<Proxy> select(URI uri) {
            asked.add(uri);
            return List.of(Proxy.NO_PROXY);
          }

          @Override
          public void connectFailed(URI uri, SocketAddress address, IOException error) {}
        });
    try {
      hostOfAttempt(transport("127.0.0.1:" + port, InetAddress::getAllByName));
    } finally {
      ProxySelector.setDefault(original);
    }
    assertEquals(List.of(), asked.stream().filter(uri -> uri.getPort() == port).toList());
  }

  private Transport transport(String list, Name.Resolver resolver) throws Exception {
    return new Transport(
        new Endpoints(list, true, null, false, false, resolver, background),
        new Connections(SSLContext.getDefault(), background, closed),
        new Credentials((transport, fetch) -> null),
        background);
  }

  private void setRecords(String... literals) throws UnknownHostException {
    var addresses = new InetAddress[literals.length];
    for (int i = 0; i < literals.length; i++) {
      addresses[i] = InetAddress.getByName(literals[i]);
    }
    records = addresses;
  }

  private static Request request() {
    return new Request("GET", "me");
  }

  private Exception failOnce(Transport transport, long timeoutMs) {
    return assertThrows(
        Transport.AttemptException.class, () -> transport.attempt(request(), call, timeoutMs));
  }

  private String hostOfAttempt(Transport transport) throws Exception {
    return new String(transport.attempt(request(), call, GENEROUS_MS).body(), UTF_8);
  }

  /** Starts a member that echoes each request's Host header, and returns its port. */
  private int member(String address, int port) throws IOException {
    HttpServer server = HttpServer.create(new InetSocketAddress(address, port), 0);
    server.createContext(
        "/",
        exchange -> {
          byte[] host = exchange.getRequestHeaders().getFirst("Host").getBytes(UTF_8);
          exchange.getResponseHeaders().set("Revision", "1");
          exchange.sendResponseHeaders(200, host.length);
          exchange.getResponseBody().write(host);
          exchange.close();
        });
    server.start();
    closed.listen(() -> server.stop(0));
    return server.getAddress().getPort();
  }

  /**
   * Starts a member, or skips the test if it can't listen. macOS has no second loopback address by
   * default, and containers may lack IPv6.
   */
  private int memberOrAbort(String address, int port) {
    try {
      return member(address, port);
    } catch (IOException e) {
      return abort("cannot listen on " + address + ": " + e);
    }
  }

  private void shed(ServerSocket listener) {
    try (Socket connection = listener.accept()) {
      connection.getInputStream().read();
      call.sleep(600);
    } catch (IOException e) {
      throw new AssertionError(e);
    }
  }
}
