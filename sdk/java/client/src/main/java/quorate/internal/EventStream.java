package quorate.internal;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Set;
import java.util.function.Function;
import quorate.ClosedException;
import quorate.Subscription;

/**
 * A REST event stream that resumes from its cursor. All of the work happens on the reader's thread.
 */
final class EventStream<T> implements Subscription<T>, Iterator<T> {
  static final long SILENCE_MAX_MS = 15_000;
  static final long BACKOFF_MAX_MS = 5000;

  private final Request request;
  private final Call call;
  private final EventReader reader;
  private final Function<List<Json>, List<T>> decoder;
  private final Backoff backoff = new Backoff(BACKOFF_MAX_MS);
  private final List<Json> parts = new ArrayList<>();
  private final Deque<T> ready = new ArrayDeque<>();
  private volatile boolean isClosed;

  /**
   * Creates a stream. A watch splits a large event into {@code part} events followed by a final
   * event. The decoder receives all of them together as a single list.
   */
  EventStream(Core core, Request request, Function<List<Json>, List<T>> decoder) {
    this.request = request;
    this.call = Call.until(core.waitingCall(null).stop().child());
    var reporter = core.background.reporter("Event stream " + request.path);
    this.reader = new EventReader(core.transport, request, Decision.Phase.PENDING, call, reporter);
    this.decoder = decoder;
  }

  /** Watches a resource, mapping the events listed in {@code names} and skipping the rest. */
  static <T> Subscription<T> of(
      Core core, Resource resource, Set<String> names, Function<Json, T> mapper) {
    return new EventStream<>(
        core,
        new Request("GET", resource.path() + "/events"),
        events ->
            events.stream()
                .filter(event -> names.contains(event.text("event")))
                .map(event -> mapper.apply(event.object("data")))
                .toList());
  }

  @Override
  public Iterator<T> iterator() {
    return this;
  }

  @Override
  public boolean hasNext() {
    try {
      while (ready.isEmpty()) {
        call.check();
        Json event = reader.next(SILENCE_MAX_MS);
        if (event != null) {
          handle(event);
        } else {
          parts.clear();
          reader.awaitReconnect(backoff);
        }
      }
    } catch (ClosedException e) {
      if (!isClosed) {
        throw e;
      }
    }
    return !ready.isEmpty();
  }

  @Override
  public T next() {
    if (ready.isEmpty() && !hasNext()) {
      throw new NoSuchElementException();
    }
    return ready.remove();
  }

  @Override
  public void close() {
    isClosed = true;
    call.stop().fire();
  }

  private void handle(Json event) {
    switch (event.text("event")) {
      case "" -> backoff.reset();
      case "auth-expired" -> {
        // The stream is about to close, and we'll resume it once it does.
      }
      case "part" -> parts.add(event);
      default -> {
        parts.add(event);
        ready.addAll(decoder.apply(parts));
        parts.clear();
      }
    }
    if (event.has("id")) {
      request.header("Last-Event-ID", event.text("id"));
      backoff.reset();
    }
  }
}
