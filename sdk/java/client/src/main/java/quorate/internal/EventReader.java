package quorate.internal;

import java.io.IOException;
import java.util.function.Consumer;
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
        exchange = transport.attempt(request, call, silenceMaxMs);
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

  private Json read() throws Transport.AttemptException {
    StreamLine line;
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
    return switch (line.kind()) {
      case HEARTBEAT, EVENT -> line.event();
      case UNAVAILABLE ->
          throw end(Result.UNAVAILABLE, "the member asked the client to reconnect (goaway)");
      case BROKEN -> throw end(Result.BROKEN, "the stream sent a line that isn't an event");
    };
  }

  private Transport.AttemptException end(Result result, String reason) {
    return transport.settle(request, exchange.route, result, new IOException(reason), 0);
  }
}
