package quorate.internal;

import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import quorate.ClosedException;
import quorate.Handler;
import quorate.Message;
import quorate.WorkOptions;
import quorate.Worker;

/**
 * Takes messages from a queue and runs handlers for them. The worker's own thread sends the take
 * that waits, and other threads send as many extra takes as the {@link TakeLimit} allows.
 */
final class QueueWorker {
  private final Core core;
  private final Resource queue;
  private final Handler<Message> handler;
  private final WorkOptions options;
  private final Consumer<Throwable> reporter;
  private final TakeLimit limit;
  private DefaultWorker worker;
  private volatile Session session;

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
    limit = new TakeLimit(options.workers());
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
    limit.beginWaiting();
    Optional<Delivery> delivery = Optional.empty();
    try {
      delivery = takeWaiting();
    } finally {
      limit.endWaiting(delivery.isPresent());
    }
    delivery.ifPresent(taken -> core.background.execute(() -> handleAndFree(taken)));
  }

  private Optional<Delivery> takeWaiting() {
    if (session == null || !session.isAlive()) {
      // After a missed deadline, the next session backs off before opening, and a call with a
      // deadline would cut that backoff short. A worker has no caller waiting on it, so we let the
      // backoff finish before starting the call.
      core.transport.reconnects.awaitReopening(
          Call.until(worker.stopping), new CompletableFuture<>());
      session = core.sessions.use(core.call(worker.stopping));
    }
    startExtras();
    // Give the poll a deadline so that the worker reports outages.
    Call call =
        Call.within(Request.POLL_MAX_MS + Clock.millis(core.options.timeout()), worker.stopping);
    return take(session, newTake().longPoll(call, body(session)), call);
  }

  private void startExtras() {
    while (!worker.stopping.isFired() && limit.tryBeginExtra()) {
      core.background.execute(() -> takeExtra(session));
    }
  }

  private void takeExtra(Session owner) {
    Optional<Delivery> delivery = Optional.empty();
    try {
      Request request = newTake().body(body(owner));
      // If we hung up, the member could still commit the take after the drain has looked for it.
      request.abortSignal = owner.ended;
      delivery = take(owner, request, core.call(worker.stopping));
    } catch (ClosedException _) {
      // The worker is stopping, and its drain will return anything that this take received.
    } catch (RuntimeException e) {
      reporter.accept(e);
    } finally {
      limit.endExtra(delivery.isPresent());
    }
    startExtras();
    delivery.ifPresent(this::handleAndFree);
  }

  private Request newTake() {
    return new Request("POST", queue.path() + "/claims");
  }

  private Json body(Session owner) {
    return new Json().put("session", owner.id).put("max_attempts", options.maxAttempts());
  }

  private Optional<Delivery> take(Session owner, Request request, Call call) {
    CompletableFuture<Void> take = owner.holdings.beginTake(queue);
    try {
      return owner
          .send(request, call)
          .filter(response -> response.status() == 201)
          .map(response -> new Delivery(core, owner, queue, response.document(), reporter));
    } finally {
      take.complete(null);
    }
  }

  private void handleAndFree(Delivery delivery) {
    try {
      handle(delivery);
    } finally {
      limit.freeHandler();
      startExtras();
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
    limit.awaitExtras();
    // An aborted take may have received a message, and ending the session would count that as an
    // attempt.
    core.background.retry(session.ended, reporter, session.holdings::returnAbortedTake);
    limit.awaitHandlers();
    session.leave();
  }
}
