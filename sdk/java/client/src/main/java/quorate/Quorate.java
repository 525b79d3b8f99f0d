package quorate;

import java.nio.file.Path;
import java.time.Duration;
import java.time.ZoneId;
import java.util.Collection;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletionStage;
import java.util.function.Consumer;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;
import quorate.internal.DefaultBuilder;

/**
 * A client of a Quorate cluster. All threads of a program can share one. Its own threads do not
 * keep the JVM alive.
 *
 * <pre>{@code
 * try (Quorate quorate = Quorate.builder().build();
 *     Held held = quorate.lock("nightly")) {
 *   payInvoices(held.token());
 * }
 * }</pre>
 *
 * <p>A call retries at all endpoints until its deadline: the client's {@linkplain Builder#timeout
 * timeout}, or one second after the call's own maximum wait (3 s at least). A call that waits
 * without a limit also waits through an outage. A {@linkplain KeyValueStore write of a key} is
 * retried only while it cannot have had an effect.
 *
 * <p>Each call that needs the cluster can throw:
 *
 * <ul>
 *   <li>{@link UnavailableException}: no member responded before the deadline. Try again later.
 *   <li>{@link ProblemException}: a member refused the request. Its code says why.
 *   <li>{@link ClosedException}: the client is closed.
 *   <li>{@link IllegalArgumentException}: a name is empty, a number is out of range, or a member's
 *       certificate does not verify.
 *   <li>{@link java.util.concurrent.CancellationException}: the thread was interrupted, and stays
 *       so. The client withdraws what the call waited for.
 * </ul>
 */
public interface Quorate extends AutoCloseable {
  /**
   * How long {@link #close()} and {@link Worker#close()} wait for running work: 15 s, so that the
   * work gets its signal before Kubernetes kills the process.
   */
  Duration DEFAULT_DRAIN = Duration.ofSeconds(15);

  /** Returns a builder whose defaults come from the environment. */
  static Builder builder() {
    return new DefaultBuilder();
  }

  /** Takes a lock, and waits without a limit. See {@link #lock(String, LockOptions)}. */
  default Held lock(String name) {
    return lock(name, LockOptions.DEFAULT);
  }

  /**
   * Takes a lock. See {@link #lock(String, LockOptions)}.
   *
   * @throws LockHeldException if the lock was not free within {@code maxWait}
   */
  default Held lock(String name, Duration maxWait) {
    return lock(name, LockOptions.DEFAULT.withMaxWait(maxWait));
  }

  /**
   * Takes a lock. All calls exclude each other, also those of one client or one thread: locks are
   * not reentrant. A thread that takes its own lock again waits, and the client logs a warning with
   * its stack at once.
   *
   * <pre>{@code
   * var options = LockOptions.DEFAULT.withHoldAtMost(Duration.ofMinutes(10));
   * try (Held held = quorate.lock("nightly", options)) {
   *   payInvoices(held.token());
   * }
   * }</pre>
   *
   * @throws LockHeldException if the lock was not free within the maximum wait
   */
  Held lock(String name, LockOptions options);

  /** Takes a lock if it is free now. Otherwise the result is empty. */
  default Optional<Held> tryLock(String name) {
    try {
      return Optional.of(lock(name, Duration.ZERO));
    } catch (LockHeldException e) {
      return Optional.empty();
    }
  }

  /**
   * Takes several locks, and waits without a limit. See {@link #locks(Collection, LockOptions)}.
   */
  default HeldLocks locks(Collection<String> names) {
    return locks(names, LockOptions.DEFAULT);
  }

  /**
   * Takes several locks, one after the other, in the order of their names' UTF-8 bytes. All SDKs
   * use this order, so such calls cannot deadlock each other. After a failure, it holds none of
   * them.
   *
   * @param names at least one, in any order. A repeated name counts once
   * @param options the maximum wait is for all locks together, and {@code holdAtMost} counts from
   *     the last grant
   * @throws LockHeldException if the locks were not free within the maximum wait
   */
  HeldLocks locks(Collection<String> names, LockOptions options);

  /**
   * Returns the lock {@code name} as a {@link java.util.concurrent.locks.Lock} that is reentrant
   * per thread. Everything this client returns for the same name is interchangeable, so there's no
   * need to cache the result. {@link #lock(String)} competes for the same lock, but never re-enters
   * it.
   */
  ReentrantLock reentrantLock(String name);

  /** Returns a handle for a read-write lock. */
  ReadWriteLock rwLock(String name);

  /** Returns a handle for a semaphore. {@code limit} applies only if it does not exist yet. */
  Semaphore semaphore(String name, int limit);

  /** Returns a handle for an election. */
  Election election(String name);

  /** Returns a handle for a barrier without a TTL. */
  default Barrier barrier(String name) {
    return barrier(name, null);
  }

  /**
   * Returns a handle for a barrier.
   *
   * @param ttl how long after its creation the barrier is deleted, or null to keep it. This only
   *     applies if an arrival or an abort through this handle creates the barrier
   */
  Barrier barrier(String name, Duration ttl);

  /** Returns a handle for a counter. */
  Counter counter(String name);

  /** Returns a handle for a group. */
  Group group(String name);

  /** Returns a handle for a queue. */
  Queue queue(String name);

  /**
   * Runs a job on a schedule in UTC. See {@link #every(String, String, Handler, ZoneId,
   * WorkOptions)}.
   */
  default Worker every(String name, String cron, Handler<Message> handler) {
    return every(name, cron, handler, ZoneId.of("UTC"), WorkOptions.DEFAULT);
  }

  /**
   * Runs a job on a schedule, once for all clients that use this name. In an outage, the call
   * returns, and the worker keeps trying.
   *
   * <pre>{@code
   * quorate.every("invoices", "0 3 * * *", tick -> sendInvoices());
   * }</pre>
   *
   * @param cron the five fields of crontab, six with seconds first, or a name such as
   *     {@code @daily}
   * @param handler gets a message whose text is the time at which the job was due
   * @param options a tick gets 20 attempts, over about an hour, unless they name another number
   * @throws ProblemException if the expression or the zone is invalid
   */
  Worker every(
      String name, String cron, Handler<Message> handler, ZoneId zone, WorkOptions options);

  /** Follows a configuration. See {@link #config(String, Class, Handler, ConfigOptions)}. */
  default <T extends Record> Settings<T> config(String name, Class<T> model) {
    return config(name, model, values -> {}, ConfigOptions.DEFAULT);
  }

  /**
   * Reads a configuration into a record, and follows its releases.
   *
   * <pre>{@code
   * record Shop(int poolSize, Optional<String> banner) {}
   *
   * quorate.config("shop/prod", Shop.class, s -> pool.resize(s.poolSize()), ConfigOptions.DEFAULT);
   * }</pre>
   *
   * <p>A component gets the item with the same letters and digits, ignoring case: {@code pool.size}
   * is {@code poolSize}, or {@code size} in a nested {@code pool}. Its type can be {@code String}
   * (also from a number or a boolean), a primitive number or boolean (also from text), their
   * wrappers, {@code BigDecimal}, {@code Duration} ({@code 30s} or ISO 8601), {@code URI}, {@code
   * Path}, an enum, a record, {@code Object}, or a {@code List}, {@code Set}, {@code Map} or {@code
   * Optional} of these. Only an {@code Optional} may be missing.
   *
   * @param name the application and the environment, such as {@code shop/prod}
   * @param apply gets the first release before this call returns, and then the newest one, so it
   *     skips those that were replaced while it was busy. Calls never overlap. If it throws, the
   *     previous values stay, and the client reports the failure to the rollout
   * @throws ConfigException if the model or {@code apply} refuses the first release, and no cache
   *     helps
   * @throws ProblemException with the code {@code config-not-found} before the first release
   */
  <T extends Record> Settings<T> config(
      String name, Class<T> model, Handler<T> apply, ConfigOptions options);

  /**
   * Follows a configuration without a model. The map has items as {@link Response#json()} does. See
   * {@link #config(String, Class, Handler, ConfigOptions)}.
   */
  Settings<Map<String, Object>> config(
      String name, Handler<Map<String, Object>> apply, ConfigOptions options);

  /**
   * Publishes a release to all clients at once. See {@link #publish(String, Map, String, Rollout)}.
   */
  default long publish(String name, Map<String, ?> changes) {
    return publish(name, changes, "", null);
  }

  /**
   * Publishes the live release of a configuration with some changes.
   *
   * <pre>{@code
   * var rollout = Rollout.DEFAULT.withCanaries("shop-canary-*").withBake(Duration.ofMinutes(5));
   * quorate.publish("shop/prod", Map.of("pool.size", 50), "larger pool", rollout);
   * }</pre>
   *
   * @param changes new values by item. A null value deletes the item, and a {@link Duration} is
   *     written as text, such as {@code 45s}
   * @param message a description for people
   * @param rollout how to roll the release out, or null to make it live immediately
   * @return the version of the new release
   * @throws ProblemException with a code such as {@code schema-violation} or {@code rollout-active}
   */
  long publish(String name, Map<String, ?> changes, String message, Rollout rollout);

  /** Returns a handle for the keys of the store. */
  KeyValueStore kv();

  /** Sends a request without further headers. See {@link #request(String, String, Object, Map)}. */
  default Response request(String method, String path, Object body) {
    return request(method, path, body, Map.of());
  }

  /**
   * Sends any request of the REST API. To wait for a change, use {@link #events}: the client takes
   * a long poll for a member that hangs.
   *
   * <p>After an unknown outcome, the client retries only reads, and writes to {@code /v1} that have
   * an {@code Idempotency-Key}. It adds that header to each POST in a namespace. Other writes throw
   * an {@link UnavailableException} then.
   *
   * <pre>{@code
   * Object waiting = quorate.request("GET", "locks/nightly", null).json().get("waiting");
   * }</pre>
   *
   * @param path percent-encoded. Both {@code locks/a} and {@code /v1/locks/a} are in the client's
   *     namespace
   * @param body bytes, a string for UTF-8, another object for JSON, or null
   */
  Response request(String method, String path, Object body, Map<String, String> headers);

  /**
   * Follows any event stream of the REST API.
   *
   * @param path as for {@link #request(String, String, Object, Map)}, such as {@code
   *     locks/a/events}
   */
  Subscription<Event> events(String path);

  /**
   * Makes the drain of {@link #close(Duration)} wait for other work that needs this client, such as
   * a job that must release its lock with {@link #request}.
   *
   * @throws ClosedException if the drain has begun, unless a handler of this client calls
   */
  void includeInDrain(CompletionStage<?> work);

  /**
   * Shuts the client down. First it stops workers, campaigns and subscriptions, and {@linkplain
   * Ownership#lost signals} the leaders. Calls that wait or acquire then fail, except in handlers.
   * Next it waits for running handlers, and for each {@link Held} that is not closed, also those of
   * this thread. At last it {@linkplain Settings#close closes its settings}, and deletes its
   * sessions.
   *
   * <p>If work outlasts the drain, the client signals its loss, stops renewing the session, and
   * waits one more second. Its locks stay taken until it stops or the session expires, so that it
   * has time to stop.
   *
   * <p>The drain does not wait for a holder whose thread is in {@link System#exit}, since that
   * thread waits for the shutdown hooks. Its locks expire, because other threads may still work
   * under them.
   *
   * @param drain the longest wait for running work
   * @throws IllegalStateException if a handler of this client calls it, since it would wait for
   *     itself
   */
  void close(Duration drain);

  /** Calls {@link #close(Duration)} with {@link #DEFAULT_DRAIN}. */
  @Override
  default void close() {
    close(DEFAULT_DRAIN);
  }

  /** The options of a client. Each has a default. */
  interface Builder {
    /**
     * Sets the members: URLs or {@code host:port}, also separated by commas. A path is a prefix of
     * all requests. Default: the variable {@code QUORATE}, else {@code 127.0.0.1:2379}. Each
     * address of a name counts as a member, so one name can list them all.
     *
     * <p>With a CA file or a TLS context, an endpoint without a scheme means HTTPS, and {@link
     * #build} refuses {@code http://}. Otherwise it means HTTP.
     */
    Builder endpoints(String... endpoints);

    /**
     * Begins at the first endpoint instead of a random one, and fails over in the listed order. The
     * client returns to an earlier endpoint about 10 seconds after that is ready again. Default:
     * {@code QUORATE_ENDPOINTS_IN_ORDER} ({@code true} or {@code false}), else false.
     */
    Builder endpointsInOrder(boolean inOrder);

    /**
     * Sets the namespace. It defaults to {@code QUORATE_NAMESPACE}, and is required with an OIDC
     * token. Other clients fall back to their service token's namespace, or to {@code default}.
     */
    Builder namespace(String namespace);

    /**
     * Sets the access token supplier, which is called again after a 401. Defaults to {@code
     * QUORATE_TOKEN}, if set. Surrounding whitespace is trimmed. If the token is null, empty, or
     * malformed, the call that needed it throws an {@link IllegalArgumentException}.
     */
    Builder token(Supplier<String> token);

    /** Logs in with a password instead of an access token. Trailing line breaks are trimmed. */
    Builder password(String user, String password);

    /**
     * Trusts only the CAs of a PEM file. Null means no file. Default: {@code QUORATE_CA_FILE}, else
     * the JVM's trust store.
     */
    Builder caFile(Path file);

    /** Sets the TLS context, such as for mTLS. It takes precedence over a CA file. */
    Builder sslContext(SSLContext context);

    /** Names this client as a holder and in rollouts. Default: the host name. */
    Builder name(String name);

    /**
     * Sets how long a session outlives its last keepalive. Default: 30 s. A crashed process keeps
     * its locks for up to this time. A holder loses its locks two thirds of the TTL after it sent
     * the last confirmed keepalive, so it outlasts any outage that is shorter than a third.
     */
    Builder ttl(Duration ttl);

    /** Sets the deadline of calls that have no maximum wait. Default: 30 s. */
    Builder timeout(Duration timeout);

    /**
     * Sets a listener for changes of the connection. It gets them in order, in a thread of the
     * client.
     */
    Builder onState(Consumer<ConnectionState> listener);

    /** Sets a listener for errors of background work. The client also logs them, and retries. */
    Builder onError(Consumer<Throwable> listener);

    /**
     * Creates the client, which connects on first use.
     *
     * @throws IllegalArgumentException if an endpoint or the CA file is invalid, or the client
     *     would use an empty or malformed {@code QUORATE_TOKEN}
     */
    Quorate build();
  }
}
