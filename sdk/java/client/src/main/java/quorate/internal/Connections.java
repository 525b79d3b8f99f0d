package quorate.internal;

import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLContext;
import org.apache.hc.client5.http.config.ConnectionConfig;
import org.apache.hc.client5.http.impl.classic.CloseableHttpClient;
import org.apache.hc.client5.http.impl.classic.HttpClients;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManager;
import org.apache.hc.client5.http.ssl.DefaultClientTlsStrategy;
import org.apache.hc.client5.http.ssl.HostnameVerificationPolicy;
import org.apache.hc.client5.http.ssl.HttpsSupport;
import org.apache.hc.core5.io.CloseMode;
import org.apache.hc.core5.pool.PoolConcurrencyPolicy;
import org.apache.hc.core5.pool.PoolReusePolicy;
import org.apache.hc.core5.util.TimeValue;

/**
 * The connection pools, and the exchanges that are open.
 *
 * <p>A request runs in its caller's thread, on a blocking socket: that takes less than half the CPU
 * time of the JDK's client. Such a socket ignores interrupts and deadlines, so a timer aborts it.
 */
final class Connections {
  private static final TimeValue IDLE_MAX = TimeValue.ofSeconds(50);

  /**
   * Checks before a reuse whether the peer has closed the connection. That takes a millisecond, so
   * it is only for requests that cannot be retried.
   */
  private static final ConnectionConfig CHECKED =
      ConnectionConfig.custom().setValidateAfterInactivity(TimeValue.ZERO_MILLISECONDS).build();

  final Set<Exchange> exchanges = ConcurrentHashMap.newKeySet();
  final Reconnects reconnects = new Reconnects(Clock::now);

  private final PoolingHttpClientConnectionManager pool;
  private final CloseableHttpClient http;

  /** A stream must not take the idle connection of keepalives. */
  private final CloseableHttpClient streams;

  /** The pool reads its settings in a request's thread, but does not see the request. */
  private final ThreadLocal<ConnectionConfig> settings = new ThreadLocal<>();

  Connections(SSLContext tls, Background background, Signal disconnected) {
    pool = newPool(tls, background, disconnected);
    pool.setConnectionConfigResolver(
        route -> Objects.requireNonNullElse(settings.get(), ConnectionConfig.DEFAULT));
    // Unlike the default client, a minimal one never repeats a request by itself.
    http = HttpClients.createMinimal(pool);
    streams = HttpClients.createMinimal(newPool(tls, background, disconnected));
    background.eachTick(disconnected, () -> exchanges.forEach(Exchange::abortIfDue));
    disconnected.listen(
        () -> {
          exchanges.forEach(Exchange::close);
          http.close(CloseMode.IMMEDIATE);
          streams.close(CloseMode.IMMEDIATE);
        });
  }

  /** Returns the client for the request that this thread sends next. */
  CloseableHttpClient clientFor(Request request) {
    settings.set(request.isAtMostOnce ? CHECKED : null);
    return request.isStream() ? streams : http;
  }

  /** Makes the next request use a new connection. */
  void closeIdle() {
    pool.closeIdle(TimeValue.ZERO_MILLISECONDS);
  }

  private static PoolingHttpClientConnectionManager newPool(
      SSLContext tls, Background background, Signal disconnected) {
    var dialer =
        new Dialer(
            new DefaultClientTlsStrategy(
                tls, HostnameVerificationPolicy.BOTH, HttpsSupport.getDefaultHostnameVerifier()));
    var pool =
        new PoolingHttpClientConnectionManager(
            dialer,
            PoolConcurrencyPolicy.STRICT,
            PoolReusePolicy.LIFO,
            null,
            UnloggedConnection::new);
    // The transport limits short requests. A limit here would make keepalives wait for long polls.
    pool.setDefaultMaxPerRoute(Integer.MAX_VALUE);
    pool.setMaxTotal(Integer.MAX_VALUE);
    background.eachTick(disconnected, () -> pool.closeIdle(IDLE_MAX));
    return pool;
  }
}
