package quorate.internal;

import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLContext;
import org.apache.hc.client5.http.DnsResolver;
import org.apache.hc.client5.http.SchemePortResolver;
import org.apache.hc.client5.http.config.ConnectionConfig;
import org.apache.hc.client5.http.impl.classic.CloseableHttpClient;
import org.apache.hc.client5.http.impl.classic.HttpClients;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManager;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManagerBuilder;
import org.apache.hc.client5.http.io.HttpClientConnectionOperator;
import org.apache.hc.client5.http.ssl.DefaultClientTlsStrategy;
import org.apache.hc.client5.http.ssl.HostnameVerificationPolicy;
import org.apache.hc.client5.http.ssl.HttpsSupport;
import org.apache.hc.client5.http.ssl.TlsSocketStrategy;
import org.apache.hc.core5.io.CloseMode;
import org.apache.hc.core5.pool.PoolConcurrencyPolicy;
import org.apache.hc.core5.pool.PoolReusePolicy;
import org.apache.hc.core5.util.TimeValue;

/**
 * Holds the connection pools and the open exchanges.
 *
 * <p>Requests run on the caller's thread over a blocking socket, which takes less than half the CPU
 * time of the JDK's client. Blocking sockets ignore interrupts and deadlines, so we use a timer to
 * abort them.
 */
final class Connections {
  private static final TimeValue IDLE_MAX = TimeValue.ofSeconds(50);

  /**
   * Before a connection is reused, checks whether the peer has closed it. This costs 1 ms, so we
   * only do it for requests that can't be retried.
   */
  private static final ConnectionConfig CHECKED =
      ConnectionConfig.custom().setValidateAfterInactivity(TimeValue.ZERO_MILLISECONDS).build();

  final Set<Exchange> exchanges = ConcurrentHashMap.newKeySet();
  final Reconnects reconnects = new Reconnects(Clock::now);

  private final Background background;
  private final PoolingHttpClientConnectionManager pool;
  private final CloseableHttpClient http;

  /**
   * Streams have their own client so that they can't take the idle connection that keepalives use.
   */
  private final CloseableHttpClient streams;

  /**
   * This is thread-local because the pool reads its settings on the request's thread, but has no
   * access to the request itself.
   */
  private final ThreadLocal<ConnectionConfig> settings = new ThreadLocal<>();

  Connections(SSLContext tls, Background background, Signal disconnected) {
    this.background = background;
    pool = newPool(tls, background, disconnected);
    pool.setConnectionConfigResolver(
        route -> Objects.requireNonNullElse(settings.get(), ConnectionConfig.DEFAULT));
    // Unlike the default client, the minimal one never retries automatically.
    http = HttpClients.createMinimal(pool);
    streams = HttpClients.createMinimal(newPool(tls, background, disconnected));
    background.eachTick(disconnected, () -> exchanges.forEach(Exchange::abortIfDue));
    disconnected.listen(() -> {
      exchanges.forEach(Exchange::close);
      http.close(CloseMode.IMMEDIATE);
      streams.close(CloseMode.IMMEDIATE);
    });
  }

  /** Returns the HTTP client to use for this thread's next request. */
  CloseableHttpClient clientFor(Request request) {
    settings.set(request.isAtMostOnce() ? CHECKED : null);
    return request.isStream() ? streams : http;
  }

  Relay newRelay() {
    return new Relay(background);
  }

  /** Closes idle connections, forcing the next request to open a new one. */
  void closeIdle() {
    pool.closeIdle(TimeValue.ZERO_MILLISECONDS);
  }

  private static PoolingHttpClientConnectionManager newPool(
      SSLContext tls, Background background, Signal disconnected) {
    // Spring Boot may substitute another HttpClient version, and the pool's constructors differ
    // between versions, so we go through the builder.
    var builder =
        new PoolingHttpClientConnectionManagerBuilder() {
          @Override
          protected HttpClientConnectionOperator createConnectionOperator(
              SchemePortResolver ports, DnsResolver names, TlsSocketStrategy strategy) {
            return new Dialer(strategy);
          }
        };
    var pool =
        builder
            .setTlsSocketStrategy(
                new DefaultClientTlsStrategy(
                    tls,
                    HostnameVerificationPolicy.BOTH,
                    HttpsSupport.getDefaultHostnameVerifier()))
            .setPoolConcurrencyPolicy(PoolConcurrencyPolicy.STRICT)
            .setConnPoolPolicy(PoolReusePolicy.LIFO)
            .setConnectionFactory(UnloggedConnection::new)
            .build();
    // The transport already limits short requests, and a limit here would make keepalives queue
    // behind long polls.
    pool.setDefaultMaxPerRoute(Integer.MAX_VALUE);
    pool.setMaxTotal(Integer.MAX_VALUE);
    background.eachTick(disconnected, () -> pool.closeIdle(IDLE_MAX));
    return pool;
  }
}
