package quorate.internal;

import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.function.Consumer;
import quorate.Handler;
import quorate.Message;
import quorate.WorkOptions;
import quorate.Worker;

/**
 * Takes messages from a queue and runs handlers for them. At most one take is in flight at a time,
 * and only when a handler is free.
 */
final class QueueWorker {
  private final Core core;
  private final Resource queue;
  private final Handler<Message> handler;
  private final WorkOptions options;
  private final Consumer<Throwable> reporter;
  private final Semaphore freeHandlers;
  private DefaultWorker worker;
  private Session session;

  QueueWorker(Core core, Resource queue, Handler<Message> handler, WorkOptions options) {
    Arguments.require(options.workers() > 0, "workers must be positive");
    Arguments.require(
        options.maxAttempts() == null || options.maxAttempts() > 0, "maxAttempts must be positive");
    if (options.timeout() != null) {
      Arguments.positive(options.timeout(), "timeout");
    }
    this.core = core;
    this.queue = queue;
    this.handler = Objects.requireNonNull(handler);
    this.options = options;
    reporter = core.background.reporter("Processing " + queue, options.onError());
    freeHandlers = new Semaphore(options.workers());
  }

  /** Starts a worker that retries {@code prepare} until it succeeds, and then takes messages. */
  Worker start(Consumer<Call> prepare) {
    worker = new DefaultWorker(core);
    return worker.start(() -> {
      core.background.retry(
          worker.stopping, reporter, () -> prepare.accept(core.call(worker.stopping)));
      core.background.repeat(worker.stopping, reporter, this::takeNext);
      drain();
    });
  }

  private void takeNext() {
    freeHandlers.acquireUninterruptibly();
    Optional<Delivery> delivery = Optional.empty();
    try {
      delivery = take();
      delivery.ifPresent(
          taken -> core.background.start(() -> handle(taken)).thenRun(freeHandlers::release));
    } finally {
      if (delivery.isEmpty()) {
        freeHandlers.release();
      }
    }
  }

  private Optional<Delivery> take() {
    if (session == null || !session.isAlive()) {
      // After a missed deadline, the next session backs off before opening, and a call with a
      // deadline would cut that backoff short. A worker has no caller waiting on it, so we let the
      // backoff finish before starting the call.
      core.transport.reconnects.awaitReopening(
          Call.until(worker.stopping), new CompletableFuture<>());
      session = core.sessions.use(core.call(worker.stopping));
    }
    // Give the poll a deadline so that the worker reports outages.
    Call call =
        Call.within(Request.POLL_MAX_MS + core.options.timeout().toMillis(), worker.stopping);
    Json body = new Json().put("session", session.id).put("max_attempts", options.maxAttempts());
    Request request = new Request("POST", queue.path() + "/claims").longPoll(call, body);
    CompletableFuture<Void> take = session.holdings.beginTake(queue);
    try {
      return session
          .send(request, call)
          .filter(response -> response.status() == 201)
          .map(response -> new Delivery(core, session, queue, response.document(), reporter));
    } finally {
      take.complete(null);
    }
  }

  private void handle(Delivery delivery) {
    if (worker.stopping.isFired()) {
      delivery.release();
      return;
    }
    delivery.session.add(delivery);
    delivery.stopped.thenRun(
        worker.drained.listen(() -> delivery.lose("the drain period expired")));
    if (options.timeout() != null) {
      delivery.limit(options.timeout(), "the handler timed out");
    }
    Optional<Throwable> failure = worker.call(delivery, handler, delivery.message);
    if (delivery.isLost()) {
      // A handler that returned because it was signaled may not have finished its work.
      delivery.release();
    } else if (failure.isPresent()) {
      reporter.accept(failure.get());
      delivery.release();
    } else {
      delivery.acknowledge();
    }
    delivery.settled.join();
  }

  private void drain() {
    if (session == null) {
      return;
    }
    // An aborted take may have received a message, and ending the session would count that as an
    // attempt.
    core.background.retry(session.ended, reporter, session.holdings::returnAbortedTake);
    freeHandlers.acquireUninterruptibly(options.workers());
    session.leave();
  }
}
