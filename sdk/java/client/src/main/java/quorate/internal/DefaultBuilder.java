package quorate.internal;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;
import quorate.ConnectionState;
import quorate.Quorate;

/**
 * Collects the client's options and builds it. Applications get an instance from {@link
 * Quorate#builder()}.
 */
public final class DefaultBuilder implements Quorate.Builder {
  private final Map<String, String> environment;
  private String endpoints;
  private boolean endpointsInOrder;
  private String namespace;
  private Credentials.Source tokens;
  private Path caFile;
  private SSLContext sslContext;
  private String name;
  private Duration ttl = Duration.ofSeconds(30);
  private Duration timeout = Duration.ofSeconds(30);
  private Path sessionDir;
  private Consumer<ConnectionState> onState = state -> {};
  private Consumer<Throwable> onError = error -> {};

  /** Creates a builder that takes its defaults from the given environment variables. */
  public DefaultBuilder(Map<String, String> environment) {
    this.environment = environment;
    endpoints = variable("QUORATE").orElse("127.0.0.1:2379");
    endpointsInOrder = isTrue("QUORATE_ENDPOINTS_IN_ORDER");
    namespace = variable("QUORATE_NAMESPACE").orElse(null);
    caFile = variable("QUORATE_CA_FILE").map(Path::of).orElse(null);
    sessionDir = variable("QUORATE_SESSION_DIR").map(Path::of).orElse(null);
  }

  @Override
  public Quorate.Builder endpoints(String... endpoints) {
    this.endpoints = String.join(",", endpoints);
    return this;
  }

  @Override
  public Quorate.Builder endpointsInOrder(boolean inOrder) {
    endpointsInOrder = inOrder;
    return this;
  }

  @Override
  public Quorate.Builder namespace(String namespace) {
    this.namespace = namespace;
    return this;
  }

  @Override
  public Quorate.Builder token(Supplier<String> token) {
    tokens = Credentials.supplied(Objects.requireNonNull(token));
    return this;
  }

  @Override
  public Quorate.Builder password(String user, String password) {
    tokens = Credentials.login(user, password);
    return this;
  }

  @Override
  public Quorate.Builder caFile(Path file) {
    caFile = file;
    return this;
  }

  @Override
  public Quorate.Builder sslContext(SSLContext context) {
    sslContext = context;
    return this;
  }

  @Override
  public Quorate.Builder name(String name) {
    Arguments.require(!name.isEmpty(), "name must not be empty");
    this.name = name;
    return this;
  }

  @Override
  public Quorate.Builder ttl(Duration ttl) {
    this.ttl = Arguments.positive(ttl, "ttl");
    return this;
  }

  @Override
  public Quorate.Builder timeout(Duration timeout) {
    this.timeout = Arguments.positive(timeout, "timeout");
    return this;
  }

  @Override
  public Quorate.Builder sessionDir(Path directory) {
    sessionDir = directory;
    return this;
  }

  @Override
  public Quorate.Builder onState(Consumer<ConnectionState> listener) {
    onState = Objects.requireNonNull(listener);
    return this;
  }

  @Override
  public Quorate.Builder onError(Consumer<Throwable> listener) {
    onError = Objects.requireNonNull(listener);
    return this;
  }

  @Override
  public Quorate build() {
    return build(new Kernel());
  }

  Quorate build(Kernel kernel) {
    var options =
        new Core.Options(
            Objects.requireNonNullElseGet(name, this::hostName),
            ttl,
            timeout,
            SessionDirectory.resolve(sessionDir));
    var background = new Background(onState, onError);
    var credentials =
        new Credentials(
            Objects.requireNonNullElseGet(tokens, () -> Credentials.fromEnvironment(environment)));
    return new DefaultQuorate(
        new Core(
            options,
            new Endpoints(
                endpoints,
                endpointsInOrder,
                namespace,
                sslContext != null || caFile != null,
                credentials.isPresent(),
                InetAddress::getAllByName,
                background),
            tls(),
            credentials,
            kernel,
            background));
  }

  private SSLContext tls() {
    if (sslContext != null) {
      return sslContext;
    }
    return caFile == null ? Tls.systemDefault() : Tls.trusting(caFile);
  }

  private Optional<String> variable(String name) {
    return Optional.ofNullable(environment.get(name)).filter(value -> !value.isEmpty());
  }

  private boolean isTrue(String name) {
    String value = variable(name).orElse("false");
    Arguments.require(value.matches("true|false"), name + " must be true or false");
    return value.equals("true");
  }

  private String hostName() {
    try {
      return InetAddress.getLocalHost().getHostName();
    } catch (UnknownHostException e) {
      return variable("HOSTNAME").orElse("unknown");
    }
  }
}
