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
 * A client for a Quorate cluster. All of your threads can share one client. The client's background
 * threads don't keep the JVM alive.
 *
 * <pre>{@code
 * try (Quorate quorate = Quorate.builder().build();
 *     Held held = quorate.lock("nightly")) {
 *   payInvoices(held.token());
 * }
 * }</pre>
 *
 * <p>A call retries across all endpoints until its deadline. If the call has a maximum wait, the
 * deadline is that wait plus 1 second, but never less than 7 seconds. Otherwise, it's the client's
 * {@linkplain Builder#timeout timeout}. A call that waits indefinitely also waits out any outage. A
 * {@linkplain KeyValueStore write to a key} is only retried if the earlier attempts can't have
 * taken effect.
 *
 * <p>Any call that needs the cluster may throw:
 *
 * <ul>
 *   <li>{@link UnavailableException} if no member responded by the deadline. Try again later.
 *   <li>{@link ProblemException} if a member rejected the request. Its code says why.
 *   <li>{@link ClosedException} if the client is closed.
 *   <li>{@link IllegalArgumentException} if a name is empty, a number is out of range, or a
 *       member's certificate fails verification.
 *   <li>{@link java.util.concurrent.CancellationException} if the thread is interrupted. The
 *       interrupt status stays set, and the client withdraws its request for whatever the call was
 *       waiting for.
 * </ul>
 */
public interface Quorate extends AutoCloseable {
  /**
   * How long {@link #close()} and {@link Worker#close()} wait for running work. It's 15 seconds so
   * that the work is signaled before Kubernetes kills the process.
   */
  Duration DEFAULT_DRAIN = Duration.ofSeconds(15);

  /** Returns a builder that takes its defaults from the environment. */
  static Builder builder() {
    return new DefaultBuilder(System.getenv());
  }

  /** Acquires a lock, waiting indefinitely. See {@link #lock(String, LockOptions)}. */
  default Held lock(String name) {
    return lock(name, LockOptions.DEFAULT);
  }

  /**
   * Acquires a lock, waiting up to {@code maxWait}. See {@link #lock(String, LockOptions)}.
   *
   * @throws LockHeldException if the lock doesn't become available within {@code maxWait}
   */
  default Held lock(String name, Duration maxWait) {
    return lock(name, LockOptions.DEFAULT.withMaxWait(maxWait));
  }

  /**
   * Acquires a lock.
   *
   * <p>The lock isn't reentrant: any two calls exclude each other, even if they come from the same
   * client or the same thread. A thread that tries to acquire a lock it already holds will block,
   * and the client immediately logs a warning with that thread's stack trace.
   *
   * <pre>{@code
   * var options = LockOptions.DEFAULT.withHoldAtMost(Duration.ofMinutes(10));
   * try (Held held = quorate.lock("nightly", options)) {
   *   payInvoices(held.token());
   * }
   * }</pre>
   *
   * @throws LockHeldException if the lock doesn't become available within the maximum wait
   */
  Held lock(String name, LockOptions options);

  /** Acquires a lock if it's free right now, and returns empty otherwise. */
  default Optional<Held> tryLock(String name) {
    try {
      return Optional.of(lock(name, Duration.ZERO));
    } catch (LockHeldException e) {
      return Optional.empty();
    }
  }

  /** Acquires several locks, waiting indefinitely. See {@link #locks(Collection, LockOptions)}. */
  default HeldLocks locks(Collection<String> names) {
    return locks(names, LockOptions.DEFAULT);
  }

  /**
   * Acquires several locks one after another, sorted by the UTF-8 bytes of their names. Every SDK
   * uses the same order, so these calls can't deadlock with each other. If the call fails, none of
   * the locks are held.
   *
   * @param names one or more lock names, in any order. Duplicates are ignored.
   * @param options the options for the whole set. The maximum wait covers all of the locks, and
   *     {@code holdAtMost} is measured from the last grant.
   * @throws LockHeldException if the locks don't all become available within the maximum wait
   */
  HeldLocks locks(Collection<String> names, LockOptions options);

  /**
   * Returns the named lock as a reentrant {@link java.util.concurrent.locks.Lock}.
   *
   * <p>For a given client and name, the returned objects are interchangeable, so there's no need to
   * cache them. {@link #lock(String)} competes for the same lock, but never reenters it.
   */
  ReentrantLock reentrantLock(String name);

  /** Returns the read-write lock with the given name. */
  ReadWriteLock rwLock(String name);

  /**
   * Returns the semaphore with the given name. The client declares {@code limit} the first time
   * it's used, and it then applies to every client unless an operator has overridden it.
   */
  Semaphore semaphore(String name, int limit);

  /** Returns the election with the given name. */
  Election election(String name);

  /** Returns the barrier with the given name, without setting a TTL. */
  default Barrier barrier(String name) {
    return barrier(name, null);
  }

  /**
   * Returns the barrier with the given name.
   *
   * @param ttl how long the barrier lasts, from creation to deletion, or null to keep it. This only
   *     applies if the barrier is created by arriving or aborting through the returned handle.
   */
  Barrier barrier(String name, Duration ttl);

  /** Returns the counter with the given name. */
  Counter counter(String name);

  /** Returns the group with the given name. */
  Group group(String name);

  /** Returns the queue with the given name. */
  Queue queue(String name);

  /**
   * Runs a job on a schedule in UTC. See {@link #every(String, String, Handler, ZoneId,
   * WorkOptions)}.
   */
  default Worker every(String name, String cron, Handler<Message> handler) {
    return every(name, cron, handler, ZoneId.of("UTC"), WorkOptions.DEFAULT);
  }

  /**
   * Runs a job on a schedule. Each tick runs once across all of the clients that use this name.
   * During an outage, the call still returns and the worker keeps retrying.
   *
   * <pre>{@code
   * quorate.every("invoices", "0 3 * * *", tick -> sendInvoices());
   * }</pre>
   *
   * @param cron five crontab fields, six fields starting with the seconds, or a name such as
   *     {@code @daily}
   * @param handler the job. The text of its message is the time the tick was due.
   * @param options the worker's options. Unless you set a different limit, each tick gets 20
   *     attempts, which take about an hour.
   * @throws ProblemException if the expression or the time zone is invalid
   */
  Worker every(
      String name, String cron, Handler<Message> handler, ZoneId zone, WorkOptions options);

  /** Watches a configuration. See {@link #config(String, Class, Handler, ConfigOptions)}. */
  default <T extends Record> Settings<T> config(String name, Class<T> model) {
    return config(name, model, values -> {}, ConfigOptions.DEFAULT);
  }

  /**
   * Binds a configuration to a record and watches for new releases.
   *
   * <pre>{@code
   * record Shop(int poolSize, Optional<String> banner) {}
   *
   * quorate.config("shop/prod", Shop.class, s -> pool.resize(s.poolSize()), ConfigOptions.DEFAULT);
   * }</pre>
   *
   * <p>Record components are matched to items by their letters and digits, ignoring case. For
   * example, {@code pool.size} binds to {@code poolSize}, or to {@code size} in a nested record
   * called {@code pool}.
   *
   * <p>A component can be a {@code String} (also converted from a number or a boolean), a primitive
   * number or boolean (also parsed from a string) or its wrapper, a {@code BigInteger} or {@code
   * BigDecimal}, a {@code Duration} (written like {@code 30s} or in ISO 8601), a {@code URI}, a
   * {@code Path}, an enum, a record, or an {@code Object}. It can also be a {@code List}, {@code
   * Set}, {@code Map}, or {@code Optional} of any of these. Only an {@code Optional} may be missing
   * from the release.
   *
   * @param name the application and environment, such as {@code shop/prod}
   * @param apply called with the first release before this method returns, and from then on with
   *     the newest release, skipping any that were superseded while it was busy. Calls never
   *     overlap. If it throws, the client keeps the previous values and reports the failure to the
   *     rollout.
   * @throws ConfigException if the model or {@code apply} rejects the first release and there's no
   *     usable cache
   * @throws ProblemException with the code {@code config-not-found} if there's no release yet
   */
  <T extends Record> Settings<T> config(
      String name, Class<T> model, Handler<T> apply, ConfigOptions options);

  /**
   * Watches a configuration without binding it to a model. The map's values have the same types as
   * in {@link Response#json()}, and reading a secret that wasn't fetched throws {@link
   * ConfigException}. See {@link #config(String, Class, Handler, ConfigOptions)}.
   */
  Settings<Map<String, Object>> config(
      String name, Handler<Map<String, Object>> apply, ConfigOptions options);

  /**
   * Publishes a release to all clients immediately. See {@link #publish(String, Map,
   * PublishOptions)}.
   */
  default long publish(String name, Map<String, ?> changes) {
    return publish(name, changes, PublishOptions.DEFAULT);
  }

  /**
   * Publishes a release with a message and a rollout, which may be null. See {@link
   * #publish(String, Map, PublishOptions)}.
   */
  default long publish(String name, Map<String, ?> changes, String message, Rollout rollout) {
    return publish(name, changes, PublishOptions.DEFAULT.withMessage(message).withRollout(rollout));
  }

  /**
   * Publishes a new release by applying changes to the live one.
   *
   * <pre>{@code
   * var rollout = Rollout.DEFAULT.withCanaries("shop-canary-*").withBake(Duration.ofMinutes(5));
   * var options = PublishOptions.DEFAULT.withRollout(rollout);
   * quorate.publish("shop/prod", Map.of("pool.size", 50), options);
   * }</pre>
   *
   * @param changes the new value for each item, or null to delete the item. A {@link Duration} is
   *     written as text, such as {@code 45s}.
   * @return the new release's version
   * @throws ProblemException if the release is rejected, for example with {@code schema-violation}
   *     or {@code rollout-active}
   */
  long publish(String name, Map<String, ?> changes, PublishOptions options);

  /** Returns the key-value store. */
  KeyValueStore kv();

  /**
   * Sends a REST request with no extra headers. See {@link #request(String, String, Object, Map)}.
   */
  default Response request(String method, String path, Object body) {
    return request(method, path, body, Map.of());
  }

  /**
   * Sends an arbitrary REST request. To wait for changes, use {@link #events} instead, because the
   * client would mistake a long poll for a hung member.
   *
   * <p>If the outcome of an attempt is unknown, the client only retries if the request is a read,
   * or a {@code /v1} write with an {@code Idempotency-Key}. It adds this header to every namespaced
   * POST automatically. Any other write throws {@link UnavailableException}.
   *
   * <pre>{@code
   * Object waiting = quorate.request("GET", "locks/nightly", null).json().get("waiting");
   * }</pre>
   *
   * @param path the percent-encoded path. Both {@code locks/a} and {@code /v1/locks/a} are resolved
   *     in the client's namespace.
   * @param body the request body, or null. Bytes are sent as they are, a string is encoded as
   *     UTF-8, and any other object is encoded as JSON.
   */
  Response request(String method, String path, Object body, Map<String, String> headers);

  /**
   * Subscribes to any of the REST API's event streams.
   *
   * @param path the stream's path, such as {@code locks/a/events}, resolved as in {@link
   *     #request(String, String, Object, Map)}
   */
  Subscription<Event> events(String path);

  /**
   * Makes the drain in {@link #close(Duration)} wait for outside work that needs this client, such
   * as a job that has to release its lock through {@link #request}.
   *
   * @throws ClosedException if the drain has already started, unless the caller is one of this
   *     client's handlers
   */
  void includeInDrain(CompletionStage<?> work);

  /**
   * Drains running work and closes the client. Shutdown happens in this order:
   *
   * <ol>
   *   <li>The client stops its workers, campaigns, and subscriptions, and {@linkplain
   *       Ownership#lost signals} its leaders. From then on, calls that wait for or acquire
   *       something fail, except inside handlers.
   *   <li>It waits for running handlers and for every open {@link Held}, including any held by the
   *       calling thread.
   *   <li>It {@linkplain Settings#close closes its settings} and deletes its sessions.
   * </ol>
   *
   * <p>If any work outlasts the drain, the client signals a loss, stops renewing the session, and
   * waits one more second. To give that work time to finish, its locks stay held until it stops or
   * the session expires.
   *
   * <p>The drain doesn't wait for a holder whose thread is in {@link System#exit}, because that
   * thread is itself waiting for the shutdown hooks. Its locks are left to expire, since other
   * threads may still be working under them.
   *
   * @param drain how long to wait for running work
   * @throws IllegalStateException if called from one of this client's handlers, which would end up
   *     waiting for itself
   */
  void close(Duration drain);

  /** Calls {@link #close(Duration)} with {@link #DEFAULT_DRAIN}. */
  @Override
  default void close() {
    close(DEFAULT_DRAIN);
  }

  /** Configures and builds a client. Every option has a default. */
  interface Builder {
    /**
     * Sets the members to connect to, as URLs or {@code host:port} pairs, which may be separated by
     * commas. Defaults to the {@code QUORATE} environment variable, or else {@code 127.0.0.1:2379}.
     *
     * <p>A path in a URL becomes a prefix for all requests. Each address that a hostname resolves
     * to counts as a member, so a single name can cover the whole cluster.
     *
     * <p>An endpoint without a scheme uses HTTPS if the client has credentials and the endpoint
     * isn't loopback. If a CA file or TLS context is set, it always uses HTTPS, and {@link #build}
     * rejects {@code http://} endpoints.
     */
    Builder endpoints(String... endpoints);

    /**
     * Sets whether to start with the first endpoint instead of a random one, and fail over in the
     * order listed. If so, the client switches back to an earlier endpoint about 10 seconds after
     * that endpoint is ready again. Defaults to {@code QUORATE_ENDPOINTS_IN_ORDER} ({@code true} or
     * {@code false}), or else false.
     */
    Builder endpointsInOrder(boolean inOrder);

    /**
     * Sets the namespace, which defaults to {@code QUORATE_NAMESPACE}. A namespace is required with
     * an OIDC token. Any other client falls back to its service token's namespace, or to {@code
     * default}.
     */
    Builder namespace(String namespace);

    /**
     * Sets the access token supplier, which the client calls again after a 401 response. Defaults
     * to {@code QUORATE_TOKEN} if that's set.
     *
     * <p>Whitespace around the token is trimmed. If the token is null, empty, or malformed, the
     * call that needs it throws {@link IllegalArgumentException}.
     */
    Builder token(Supplier<String> token);

    /** Logs in with a password instead of an access token. Trailing newlines are stripped. */
    Builder password(String user, String password);

    /**
     * Trusts only the certificate authorities in the given PEM file. Pass null to use no file.
     * Defaults to {@code QUORATE_CA_FILE}, or else the JVM's trust store.
     */
    Builder caFile(Path file);

    /** Sets the TLS context, for example to use mutual TLS. This overrides the CA file. */
    Builder sslContext(SSLContext context);

    /**
     * Sets the name that identifies this client as a holder and in rollouts. Defaults to the
     * hostname.
     */
    Builder name(String name);

    /**
     * Sets how long a session lasts after its last keepalive. Defaults to 30 seconds.
     *
     * <p>A process that crashes keeps its locks for up to this long, unless you set {@link
     * #sessionDir}. A running holder loses its locks once two thirds of the TTL have passed since
     * it sent its last confirmed keepalive. This means that it survives any outage shorter than a
     * third of the TTL.
     */
    Builder ttl(Duration ttl);

    /** Sets the timeout for calls that don't have a maximum wait. Defaults to 30 seconds. */
    Builder timeout(Duration timeout);

    /**
     * Sets a private, local directory that this service's processes share. If one of them crashes,
     * its replacement or a sibling releases its locks without waiting for the TTL. Defaults to
     * {@code QUORATE_SESSION_DIR}. Pass null or an empty path to use no directory.
     *
     * <p>Subprocesses and in-flight writes can outlive a crash, so use this with fenced work. See
     * {@code docs/recipes/crashes.md}.
     *
     * <p>The client creates the directory if it's missing. Its absolute path can be at most 70
     * bytes long. Outside Linux, or if the boot ID is unreadable or the file system doesn't support
     * Unix socket connections, the client logs a warning and ignores the directory.
     */
    Builder sessionDir(Path directory);

    /**
     * Sets a listener for connection state changes. The changes are delivered in order, on one of
     * the client's threads.
     */
    Builder onState(Consumer<ConnectionState> listener);

    /** Sets a listener for background errors. The client also logs these errors and retries. */
    Builder onError(Consumer<Throwable> listener);

    /**
     * Builds the client, which doesn't connect until it's first used or finds a crashed process in
     * its {@linkplain #sessionDir session directory}.
     *
     * @throws IllegalArgumentException if an endpoint, the CA file, or the session directory is
     *     invalid, or if the client would use a {@code QUORATE_TOKEN} that's empty or malformed
     */
    Quorate build();
  }
}
