package quorate;

import java.net.*;
import java.net.http.HttpClient;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;

/**
 * A client of a Quorate cluster, for all threads of a program.
 *
 * <p>All locks, configurations and workers of a client share one session. It opens with the first of them, and ends one second after the
 * last. The threads of the client do not keep the program alive. An interrupted call throws a {@link QuorateError}, and the thread stays
 * interrupted. If no member answers within the {@linkplain Builder#timeout timeout}, a call throws {@link Unavailable}.
 */
public final class Quorate implements AutoCloseable {
    final Http http;
    final Builder options;
    /** For each lock and election, a future that completes when the last of its callers has left. */
    final Map<String, CompletableFuture<Held>> lines = new ConcurrentHashMap<>();
    private Session session;
    volatile boolean isClosed;

    /** Reads its options from the environment: {@code QUORATE}, {@code QUORATE_NAMESPACE} and {@code QUORATE_TOKEN}. */
    public Quorate() { this(new Builder()); }

    private Quorate(Builder options) {
        this.options = options;
        if (options.name == null) options.name = hostName();
        if (options.http == null) options.http = HttpClient.newHttpClient();
        http = new Http(options);
    }

    /** {@return options for a client} */
    public static Builder builder() { return new Builder(); }

    /** Takes a lock, and waits for it without a limit. Locks are not reentrant: a thread that takes a lock twice waits for itself. */
    public Held lock(String name) { return lock(name, null, Map.of()); }

    /** Takes a lock, or throws {@link LockHeld} if it is not free within {@code wait}. With {@link Duration#ZERO} it tries once. */
    public Held lock(String name, Duration wait) { return lock(name, wait, Map.of()); }

    /** The same. Other clients see {@code meta} with the holder. If {@code wait} is null, there is no limit. */
    public Held lock(String name, Duration wait, Map<String, ?> meta) {
        var request = Map.of("hold", UUID.randomUUID(), "keep_position", !Duration.ZERO.equals(wait), "meta", meta);
        return new Held(this, "locks/" + name, request).take(wait);
    }

    /** Waits without a limit to lead an election. While this client leads, others can read {@code value}, such as its address. */
    public Held elect(String name, String value) { return elect(name, value, null); }

    /** The same, but throws {@link LockHeld} if another client still leads after {@code wait}. */
    public Held elect(String name, String value, Duration wait) {
        return new Held(this, "elections/" + name, Map.of("value", value)).take(wait);
    }

    /** {@return the leader of an election, if there is one} */
    public Optional<Leader> leader(String name) {
        var election = http.request("GET", path("elections/" + name), null).body().getAsJsonObject();
        return Optional.ofNullable(Http.JSON.fromJson(election.get("leader"), Leader.class));
    }

    /**
     * Reads a configuration such as {@code shop/prod}, and each new release of it. An item {@code pool.size} is read into a field or
     * record component {@code poolSize}. It returns when {@code apply} has accepted the first release. The client reports each release as
     * applied or, if {@code apply} throws, as failed. After a failure, the values stay as they were.
     */
    public <T> Settings<T> config(String set, Class<T> type, Consumer<T> apply) { return config(set, type, apply, Map.of(), null); }

    /** The same, with labels for rollouts. With a file {@code cache}, the program can start while no member answers. */
    public <T> Settings<T> config(String set, Class<T> type, Consumer<T> apply, Map<String, String> labels, Path cache) {
        return new Settings<>(new Settings.Source<>(this, path("configs/" + set).replace("%2F", "/"), type, apply, labels, cache));
    }

    /**
     * Works on the messages of a queue, one at a time. A message is done when {@code handler} returns. If it throws, the message comes
     * again after a delay that grows from one second to five minutes.
     */
    public Worker work(String queue, Consumer<Message> handler) { return new Worker(this, path("queues/" + queue) + "/claims", handler); }

    /** Runs a job by a schedule as in crontab, in UTC. If several programs use the same schedule, one of them runs the job each time. */
    public Worker every(String name, String cron, Consumer<Message> handler) { return every(name, cron, ZoneId.of("UTC"), handler); }

    /** The same, in a time zone. */
    public Worker every(String name, String cron, ZoneId zone, Consumer<Message> handler) {
        var schedule = http.request("PUT", path("schedules/" + name), Map.of("cron", cron, "time_zone", zone.getId()));
        return work(schedule.body().getAsJsonObject().get("queue").getAsString(), handler);
    }

    /**
     * Sends any other request of the REST API, such as {@code POST /v1/counters/hits/increments}. A string is sent as it is, anything
     * else as JSON. Headers are names and values in turn. The client repeats the request until a member answers, and it takes effect once.
     * But a conditional PUT can get 412 because of its own first attempt. If a member refuses it, the call throws a {@link Problem}.
     */
    public Answer request(String method, String path, Object body, String... headers) { return http.request(method, path, body, headers); }

    /** Releases all locks, and ends workers and configurations. */
    @Override public synchronized void close() {
        isClosed = true;
        if (session != null) Session.briefly(session.end()::join);
    }

    /** Adds a claim to a session that is open. */
    Session join(Claim claim) {
        synchronized (this) {
            if (isClosed) throw new QuorateError("the client is closed", null);
            while (session == null || !session.add(claim)) session = new Session(this);
        }
        return Http.await(claim.session.opened, Http.FOREVER);
    }

    /** Repeats steps in turn in the background, until the claim is released. After a failure, it waits for a second. */
    void repeat(Claim claim, Runnable... steps) {
        Session.THREADS.execute(() -> {
            for (int step = 0; !claim.isReleased && !isClosed; step++) {
                Thread.interrupted(); // The program's code may have left that behind.
                try {
                    steps[step % steps.length].run();
                } catch (RuntimeException e) {
                    if (!Thread.interrupted()) warn(claim.name, e); // An interrupt only ends a request of a session that has ended.
                    Http.pause(1000);
                }
            }
            claim.leave();
        });
    }

    /** The path of a thing, which is its kind and its name, such as {@code locks/nightly}. */
    String path(String thing) { return options.base + "/" + encode(thing).replaceFirst("%2F", "/"); }

    static String encode(String text) { return URLEncoder.encode(text, StandardCharsets.UTF_8).replace("+", "%20"); }

    static String decode(String text) { return URLDecoder.decode(text.replace("+", "%2B"), StandardCharsets.UTF_8); }

    private static String hostName() {
        try { return InetAddress.getLocalHost().getHostName(); } catch (UnknownHostException e) { return "unknown"; }
    }

    void warn(String about, Throwable error) { if (!isClosed) System.getLogger("quorate").log(System.Logger.Level.WARNING, about, error); }

    /** Options of a client. Each has a default. */
    public static final class Builder implements Cloneable {
        String endpoints = System.getenv().getOrDefault("QUORATE", "http://127.0.0.1:2379"), base, name, user, password;
        Supplier<String> token = () -> System.getenv("QUORATE_TOKEN");
        HttpClient http;
        long ttl = 10_000, disconnectGrace = 5_000, timeout = 30_000; // in ms

        private Builder() { namespace(System.getenv("QUORATE_NAMESPACE")); }

        /** The members, such as {@code http://n1:2379}. Default: the environment's {@code QUORATE}, else {@code http://127.0.0.1:2379}. */
        public Builder endpoints(String... urls) { endpoints = String.join(",", urls); return this; }
        /** The namespace. Default: {@code QUORATE_NAMESPACE}, else that of the token, else {@code default}. */
        public Builder namespace(String namespace) { base = namespace == null ? "/v1" : "/v1/ns/" + encode(namespace); return this; }
        /** Is called for an access token, and again when a member refuses that token. Default: {@code QUORATE_TOKEN}. */
        public Builder token(Supplier<String> token) { this.token = token; return this; }
        /** A user of the cluster, instead of a token. */
        public Builder password(String user, String password) { this.user = user; this.password = password; return this; }
        /** Sends the requests, with TLS and proxies of your own. Default: those of the platform. */
        public Builder http(HttpClient http) { this.http = http; return this; }
        /** Names the holder of locks, and the client of configurations. It has to survive restarts. Default: the host's name. */
        public Builder name(String name) { this.name = name; return this; }
        /** How long locks outlive a client whose machine or network fails. Default: 10 s. */
        public Builder ttl(Duration ttl) { this.ttl = ttl.toMillis(); return this; }
        /**
         * How long locks outlive a client whose process dies. Default: 5 s. With 0, another client can hold them as soon as the connection
         * breaks, up to a second before this client notices the loss: check the token where that matters.
         */
        public Builder disconnectGrace(Duration grace) { disconnectGrace = grace.toMillis(); return this; }
        /** How long a request is tried while no member answers. Default: 30 s. */
        public Builder timeout(Duration timeout) { this.timeout = timeout.toMillis(); return this; }
        /** {@return a client with these options} */
        public Quorate build() {
            try { return new Quorate((Builder) clone()); } catch (CloneNotSupportedException e) { throw new AssertionError(e); }
        }
    }
}
