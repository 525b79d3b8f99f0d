package quorate.internal;

import java.io.IOException;
import java.util.function.Consumer;
import quorate.QuorateException;
import quorate.internal.Decision.Action;
import quorate.internal.Decision.Phase;
import quorate.internal.Decision.Result;

/** Reads a stream's events. The owner decides how long to wait between connections. */
final class EventReader implements AutoCloseable {
  private final Transport transport;
  private final Request request;
  private final Call call;
  private final Consumer<Throwable> reporter;
  private volatile Exchange exchange;
  private long retryAfterMs;

  /** If there's no caller to throw a rejection to, {@code phase} should be {@code RESUMING}. */
  EventReader(
      Transport transport, Request request, Phase phase, Call call, Consumer<Throwable> reporter) {
    this.transport = transport;
    this.request = request.stream();
    this.call = call;
    this.reporter = reporter;
    request.phase = phase;
  }

  /**
   * Returns the next event, connecting first if necessary. A heartbeat is an event without a name.
   * Returns null if the connection ended or couldn't be opened.
   */
  Json next(long silenceMaxMs) {
    try {
      if (exchange == null) {
        exchange = open(silenceMaxMs);
        request.phase = Phase.OPEN;
      }
      return read();
    } catch (Transport.AttemptException e) {
      close();
      retryAfterMs = e.retryAfterMs;
      if (e.action == Action.REPORT) {
        reporter.accept(e.getCause());
      }
      return null;
    }
  }

  /** Blocks until the stream may reconnect. */
  void awaitReconnect(Backoff backoff) {
    transport.reconnects.await(call, Math.max(retryAfterMs, backoff.nextMs()));
  }

  /** Makes the reader drop its current connection, if it has one. Any thread may call this. */
  void hangUp() {
    Exchange current = exchange;
    if (current != null) {
      current.move();
    }
  }

  /** Closes the current connection, if there is one. */
  @Override
  public void close() {
    if (exchange != null) {
      exchange.close();
      exchange = null;
      request.phase = Phase.RESUMING;
    }
  }

  private Exchange open(long silenceMaxMs) throws Transport.AttemptException {
    Exchange opened = transport.attempt(request, call, silenceMaxMs);
    if (!opened.header("Content-Type").orElse("").startsWith(Exchange.STREAM_TYPE)) {
      opened.close();
      var error = new IllegalArgumentException(request.path + " is not an event stream");
      throw transport.settle(request, opened.route, Result.REJECTED, error, 0);
    }
    return opened;
  }

  private Json read() throws Transport.AttemptException {
    String line;
    try {
      line = exchange.readLine();
      call.check();
    } catch (IOException e) {
      call.check();
      throw transport.settle(request, exchange.route, exchange.resultOf(e), e, 0);
    }
    if (line == null) {
      throw end(Result.CLOSED, "the stream ended");
    }
    Json event;
    try {
      event = Json.parse(line);
    } catch (QuorateException e) {
      throw end(Result.BROKEN, "invalid event: " + e.getMessage());
    }
    if (event.text("event").equals("goaway")) {
      throw end(Result.UNAVAILABLE, "the member asked the client to reconnect (goaway)");
    }
    return event;
  }

  private Transport.AttemptException end(Result result, String reason) {
    return transport.settle(request, exchange.route, result, new IOException(reason), 0);
  }
}
