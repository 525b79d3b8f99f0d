package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import quorate.KeyValueStore;
import quorate.ProblemException;
import quorate.Subscription;
import quorate.WriteOptions;

record DefaultKeyValueStore(Core core) implements KeyValueStore {
  private static final int PAGE_SIZE = 1000;

  static Entry entryOf(Json item) {
    return new Entry(keyOf(item), item.value(), item.number("mod_revision"));
  }

  static String keyOf(Json item) {
    return new String(item.bytes("key", "key_encoding"), UTF_8);
  }

  @Override
  public Optional<Entry> get(String key) {
    Request request = new Request("GET", "/v1/" + new Resource("kv-entries", key).path());
    try {
      return Optional.of(entryOf(core.send(request)));
    } catch (ProblemException e) {
      Transport.rethrowUnless(e, "key-not-found");
      return Optional.empty();
    }
  }

  @Override
  public List<Entry> list(String prefix) {
    Call call = core.call();
    List<Entry> entries = new ArrayList<>();
    String pageToken = null;
    do {
      Request request =
          byPrefix("/v1/kv", prefix).query("limit", PAGE_SIZE).query("page_token", pageToken);
      Json page = core.transport.send(request, call).document();
      page.objects("items").forEach(item -> entries.add(entryOf(item)));
      pageToken = page.text("next_page_token");
    } while (!pageToken.isEmpty());
    return entries;
  }

  @Override
  public long put(String key, byte[] value, WriteOptions options) {
    return write(request("PUT", key).body(Objects.requireNonNull(value)), options)
        .number("mod_revision");
  }

  @Override
  public void delete(String key, WriteOptions options) {
    Arguments.require(options.ttl() == null, "ttl can't be used with delete");
    Arguments.require(
        !Objects.equals(options.ifRevision(), 0L),
        "ifRevision must be positive when deleting a key");
    write(request("DELETE", key), options);
  }

  @Override
  public Subscription<Change> watch(String prefix) {
    return new EventStream<>(core, byPrefix("/v1/watch", prefix), new WatchDecoder());
  }

  private Json write(Request request, WriteOptions options) {
    request.query("ttl", Clock.format(options.ttl()));
    if (Objects.equals(options.ifRevision(), 0L)) {
      request.header("If-None-Match", "*");
    } else if (options.ifRevision() != null) {
      request.header("If-Match", "\"" + options.ifRevision() + "\"");
    }
    if (options.fence() != null) {
      request.header("If-Lock", options.fence().fence());
    }
    request.retries = Decision.Kind.UNREPEATABLE;
    return core.send(request);
  }

  private static Request request(String method, String key) {
    return new Request(method, "/v1/" + new Resource("kv", key).path());
  }

  private static Request byPrefix(String path, String prefix) {
    return new Request("GET", path).query("prefix", Objects.requireNonNull(prefix));
  }
}
