package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.net.UnknownHostException;
import java.util.Iterator;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.net.ssl.SSLException;
import org.apache.hc.client5.http.classic.methods.HttpUriRequestBase;
import org.apache.hc.client5.http.config.RequestConfig;
import org.apache.hc.client5.http.protocol.HttpClientContext;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.EndpointDetails;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpEntity;
import org.apache.hc.core5.http.NoHttpResponseException;
import org.apache.hc.core5.http.io.entity.ByteArrayEntity;
import org.apache.hc.core5.http.io.entity.EntityUtils;
import quorate.Response;
import quorate.internal.Decision.Result;

/** A single attempt at a request, along with its response. It can be aborted from any thread. */
final class Exchange implements Response, AutoCloseable {
  static final String STREAM_TYPE = "application/x-ndjson";

  final Request request;
  final Route route;

  private final Connections connections;
  private final Call call;
  private final String path;
  private final HttpUriRequestBase message;
  private final HttpClientContext context = HttpClientContext.create();

  /** These two are null unless this is a stream that may need to be parked. */
  private final ParkedStreams parking;

  private final Relay relay;

  private final AtomicBoolean isClosed = new AtomicBoolean();
  private volatile Thread reader = Thread.currentThread();
  private volatile long deadline;
  private volatile Setup setup;
  private volatile boolean isMoved;
  private volatile boolean hasGoaway;
  private long timeoutMs;
  private boolean wasClosedWhileIdle;
  private ClassicHttpResponse response;
  private Verdict verdict;
  private byte[] body = new byte[0];
  private BufferedReader lines;
  private boolean isAtEnd;

  Exchange(Connections connections, Endpoints endpoints, Route route, Request request, Call call) {
    this.connections = connections;
    this.request = request;
    this.call = call;
    this.route = route;
    parking = request.parking;
    relay = parking == null ? null : connections.newRelay();
    path = endpoints.resolve(request.path);
    message = new HttpUriRequestBase(request.method, URI.create(route.endpoint().name.url + path));
    request.headers.forEach(message::addHeader);
    if (!message.containsHeader("User-Agent")) {
      // The library's own value would be a third of a small request.
      message.addHeader("User-Agent", "quorate-java");
    }
    if (request.body != null) {
      message.setEntity(new ByteArrayEntity(request.body, null));
    }
  }

  /**
   * Sends the request and reads the response. If the member accepts it as a stream, the stream
   * stays open until {@link #close}.
   */
  void execute(long timeoutMs) throws IOException {
    this.timeoutMs = timeoutMs;
    long sentAt = Clock.now();
    deadline = Math.min(sentAt + timeoutMs, call.deadline());
    message.setConfig(
        RequestConfig.custom().setResponseTimeout(readTimeoutMs(), TimeUnit.MILLISECONDS).build());
    awaitAddress();
    connections.exchanges.add(this);
    if (parking != null) {
      parking.onOpening(this);
    }
    try {
      boolean isStreaming = relay == null ? receive() : relay.await(this::receive, timeoutMs);
      if (isStreaming) {
        deadline = Clock.NEVER;
      } else {
        connections.exchanges.remove(this);
      }
    } catch (IOException | IllegalStateException | NullPointerException e) {
      // The library throws the last two if an abort lands between two of its steps.
      wasClosedWhileIdle = isClose(e) && response == null && !message.isCancelled() && isReused();
      close();
      if (Clock.now() >= currentDeadline()) {
        throw new SocketTimeoutException(
            "no response within " + (currentDeadline() - sentAt) + " ms");
      }
      throw e instanceof IOException failure ? failure : new IOException(e);
    }
    verdict = Verdict.of(path, request.isStream(), this);
  }

  Verdict verdict() {
    return verdict;
  }

  boolean isStreaming() {
    return lines != null;
  }

  /** Reads the next complete line, or returns null at the end of the stream. */
  StreamLine readLine() throws IOException {
    reader = Thread.currentThread();
    return relay == null ? receiveLine() : relay.await(this::receiveLine, timeoutMs);
  }

  /** Returns whether the member has announced that it's ending the stream. */
  boolean hasGoaway() {
    return hasGoaway;
  }

  void abortIfDue() {
    Signal abort = Objects.requireNonNullElse(request.abortSignal, call.stop());
    if (Clock.now() >= currentDeadline() || abort.isFired() || reader.isInterrupted()) {
      close();
    }
  }

  /** Aborts the attempt so that it's retried at the current endpoint. */
  void move() {
    isMoved = true;
    close();
  }

  /** Returns false if the attempt never had a connection, and so can't have taken effect. */
  boolean mayBeSent() {
    return setup != null && !setup.isUnfinished();
  }

  /** Classifies an error from this attempt's connection. */
  Result resultOf(IOException error) {
    return switch (error) {
      case IOException _ when isMoved -> Result.CLOSED;
      case Setup.ShedException _ -> Result.SHED;
      case SocketTimeoutException _ -> request.failsOverAtTimeout ? Result.TIMEOUT : Result.CLOSED;
      default -> Result.BROKEN;
    };
  }

  /**
   * Returns whether a reused connection was closed without a response, which is typical of
   * connections left idle at a proxy.
   */
  boolean wasClosedWhileIdle() {
    return wasClosedWhileIdle;
  }

  Json document() {
    return Json.parse(new String(body, UTF_8));
  }

  @Override
  public int status() {
    return response.getCode();
  }

  @Override
  public Optional<String> header(String name) {
    return Optional.ofNullable(response.getFirstHeader(name)).map(Header::getValue);
  }

  @Override
  public byte[] body() {
    return body;
  }

  @Override
  public Map<String, Object> json() {
    return document().toMap();
  }

  /** Ends the exchange. The connection is closed too, unless it has to be parked. */
  @Override
  public void close() {
    connections.exchanges.remove(this);
    if (parking == null || !isClosed.getAndSet(true) && !tryPark()) {
      disconnect();
    }
  }

  void disconnect() {
    message.cancel();
  }

  /** A member may have opened the stream even if we haven't seen its response yet. */
  private boolean tryPark() {
    return mayBeSent() && parking.tryPark(this, () -> relay.detach(this::discardRest));
  }

  private void discardRest() {
    try {
      while (isStreaming() && !isAtEnd) {
        receiveLine();
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  /**
   * Returns the socket's timeout, or 0 for none. It applies to each read, so it also limits how
   * long a stream can be silent.
   */
  private long readTimeoutMs() {
    if (relay != null) {
      return 0;
    }
    return request.isAtMostOnce() ? Math.max(timeoutMs, call.remainingMs()) : timeoutMs;
  }

  /** Sends the request, and returns true if it opened a stream. Otherwise, reads the body. */
  private boolean receive() throws IOException {
    response = open();
    HttpEntity entity = response.getEntity();
    if (status() == 200 && request.isStream()) {
      lines = linesOf(entity);
      return true;
    }
    body = entity == null ? new byte[0] : EntityUtils.toByteArray(entity, Integer.MAX_VALUE);
    return false;
  }

  private StreamLine receiveLine() throws IOException {
    String text = lines.readLine();
    if (isAtEnd) {
      return null;
    }
    StreamLine line = StreamLine.of(text);
    if (line.kind() == StreamLine.Kind.UNAVAILABLE) {
      hasGoaway = true;
    }
    return line;
  }

  /**
   * Returns the deadline that applies right now. If a write can't be retried, we keep waiting for a
   * slow member until the call's deadline.
   */
  private long currentDeadline() {
    return request.isAtMostOnce() && mayBeSent() ? call.deadline() : deadline;
  }

  /** Waits for a DNS lookup, but only if the name has never been resolved. */
  private void awaitAddress() throws IOException {
    Endpoint endpoint = route.endpoint();
    if (endpoint.addresses.isEmpty() && !call.await(endpoint.name.lookUp(), deadline)) {
      throw new SocketTimeoutException("DNS lookup for " + endpoint.name.host() + " timed out");
    }
    if (endpoint.addresses.isEmpty()) {
      throw new UnknownHostException(endpoint.name.host());
    }
  }

  private ClassicHttpResponse open() throws IOException {
    var http = connections.clientFor(request);
    Endpoint endpoint = route.endpoint();
    Iterator<InetAddress> addresses = endpoint.addressesToTry().iterator();
    while (true) {
      InetAddress address = addresses.next();
      setup = new Setup(connections.reconnects, message::isCancelled);
      context.setAttribute(Dialer.SETUP, setup);
      try {
        ClassicHttpResponse opened = http.executeOpen(endpoint.name.at(address), message, context);
        endpoint.lastReached = address;
        return opened;
      } catch (IOException e) {
        if (!addresses.hasNext() || !setup.isUnreachable(e)) {
          throw setup.onFailure(e);
        }
      }
    }
  }

  /**
   * {@link BufferedReader#readLine} doesn't say whether a line was terminated, but it only reads to
   * the end of the input if the line wasn't.
   */
  private BufferedReader linesOf(HttpEntity entity) throws IOException {
    return new BufferedReader(
        new InputStreamReader(entity.getContent(), UTF_8) {
          @Override
          public int read(char[] buffer, int offset, int length) throws IOException {
            int count = super.read(buffer, offset, length);
            isAtEnd = count < 0;
            return count;
          }
        });
  }

  private boolean isReused() {
    EndpointDetails connection = context.getEndpointDetails();
    return connection != null && connection.getResponseCount() > 0;
  }

  private static boolean isClose(Exception error) {
    return error instanceof NoHttpResponseException
        || error instanceof SocketException
        || error instanceof SSLException;
  }
}
