package quorate.spring;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.CharacterCodingException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.util.Assert;
import quorate.Quorate;
import quorate.internal.Tokens;

/**
 * The properties under {@code quorate}. Any that aren't set use the defaults from {@link
 * Quorate.Builder}.
 *
 * @param endpoints the members to connect to
 * @param endpointsInOrder whether to prefer endpoints that are listed earlier
 * @param namespace the client's namespace
 * @param name the client's name
 * @param token the access token, which must not be empty
 * @param tokenFile a file containing the access token, which is read again after a 401 response
 * @param user the cluster user to log in as, instead of using an access token
 * @param password the password for that user
 * @param caFile a PEM file containing the certificate authorities to trust
 * @param ttl how long a session lasts after its last keepalive
 * @param timeout how long a call may take
 * @param sessionDir a directory that lets the service's processes release a crashed one's locks
 * @param drain how long shutdown waits for running work
 * @param config the options for {@code spring.config.import}
 */
@ConfigurationProperties(QuorateProperties.PREFIX)
public record QuorateProperties(
    List<String> endpoints,
    Boolean endpointsInOrder,
    String namespace,
    String name,
    String token,
    Path tokenFile,
    String user,
    String password,
    Path caFile,
    Duration ttl,
    Duration timeout,
    String sessionDir,
    Duration drain,
    @DefaultValue Config config) {
  static final String PREFIX = "quorate";

  /**
   * The options for {@code spring.config.import}. See {@link quorate.ConfigOptions}.
   *
   * @param secrets whether to import secrets
   * @param cacheDirectory the directory for cache files
   * @param applyTimeout how long the service may take to become ready after startup or a refresh
   * @param live keys or prefixes that the service picks up while it's running, even though they
   *     would normally require a restart, or that it overrides on purpose
   */
  public record Config(
      boolean secrets,
      Path cacheDirectory,
      Duration applyTimeout,
      @DefaultValue List<String> live) {}

  /**
   * Returns a builder configured with these properties, for applications that define their own
   * client bean.
   */
  public Quorate.Builder toBuilder() {
    Assert.isTrue(
        !"".equals(user),
        "quorate.user must not be empty; provide a username or remove the property");
    Quorate.Builder builder = Quorate.builder();
    ifSet(endpoints, list -> builder.endpoints(list.toArray(String[]::new)));
    ifSet(endpointsInOrder, builder::endpointsInOrder);
    ifSet(namespace, builder::namespace);
    ifSet(name, builder::name);
    if (token != null) {
      String cleaned = Tokens.clean(token, "quorate.token");
      builder.token(() -> cleaned);
    }
    ifSet(tokenFile, file -> builder.token(() -> read(file)));
    ifSet(
        user,
        value -> builder.password(value, Objects.requireNonNull(password, "quorate.password")));
    ifSet(caFile, builder::caFile);
    ifSet(ttl, builder::ttl);
    ifSet(timeout, builder::timeout);
    if (sessionDir != null) {
      builder.sessionDir(Path.of(sessionDir));
    }
    return builder;
  }

  /** Returns a description that leaves out the credentials. */
  @Override
  public String toString() {
    return "QuorateProperties[endpoints=" + endpoints + ", namespace=" + namespace + "]";
  }

  private static <T> void ifSet(T value, Consumer<T> setter) {
    if (value != null && !value.equals("")) {
      setter.accept(value);
    }
  }

  private static String read(Path file) {
    try {
      return Files.readString(file).replaceFirst("^\uFEFF", "");
    } catch (CharacterCodingException e) {
      throw new IllegalArgumentException(file + " must be saved as UTF-8, not UTF-16", e);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
