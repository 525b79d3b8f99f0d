package quorate.internal;

import java.net.URI;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Executor;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Tracks the known members, chooses one for each attempt, and resolves paths into the client's
 * namespace.
 *
 * <p>Keepalives and streams use the <i>current</i> endpoint. While keepalives are running, they
 * decide whether that member is healthy, so a timeout on any other request only sends requests on a
 * <i>detour</i>. If we moved the whole client instead, the handshakes from many clients would cause
 * more timeouts at the next member.
 */
final class Endpoints {
  /** Matches paths that either aren't namespaced or specify their namespace explicitly. */
  private static final Pattern GLOBAL =
      Pattern.compile(
          "/(?!v1/)|/v1/(ns|kv|kv-entries|watch|cluster|me|namespaces|tokens|stream-tickets)($|[/?])");

  /** Matches a loopback endpoint that has no scheme. */
  private static final Pattern LOOPBACK =
      Pattern.compile("(?i)(localhost|127(\\.\\d{1,3}){3}|\\[::1])(:\\d+)?(/.*)?");

  final boolean isInOrder;

  private final List<Name> names;
  private final String base;

  /** The route to the current endpoint. The endpoint's address may no longer be in DNS. */
  private Route current;

  /** Where requests are being sent instead, or null if there's no detour. */
  private Endpoint detour;

  /** The number of sessions whose keepalives are running. */
  private int sessions;

  /** Parses a list of endpoints. If there's any TLS setting, all of them must use TLS. */
  Endpoints(
      String list,
      boolean isInOrder,
      String namespace,
      boolean hasTlsSetting,
      boolean hasCredentials,
      Name.Resolver resolver,
      Executor threads) {
    this.isInOrder = isInOrder;
    names =
        Stream.of(list.split(","))
            .map(String::strip)
            .filter(text -> !text.isEmpty())
            .map(text -> new Name(parse(text, hasTlsSetting, hasCredentials), resolver, threads))
            .collect(Collectors.toCollection(ArrayList::new));
    Arguments.require(!names.isEmpty(), "at least one endpoint is required");
    base = namespace == null ? "/v1/" : "/v1/" + new Resource("ns", namespace).path() + "/";
    if (!isInOrder) {
      // Shuffle so that the clients of a failed member spread out over the other members.
      Collections.shuffle(names);
    }
    current = new Route(names.get(0).endpoints().get(0), 0, true);
  }

  boolean hasNamespace() {
    return !base.equals("/v1/");
  }

  List<URI> sorted() {
    return names.stream().map(name -> name.url).sorted().toList();
  }

  synchronized Route current() {
    return current;
  }

  /**
   * Returns a route to the endpoint. For the current endpoint, the result equals the current route.
   */
  synchronized Route routeTo(Endpoint endpoint) {
    return new Route(endpoint, current.moves(), endpoint == current.endpoint());
  }

  /** Chooses the route for a request's next attempt. */
  synchronized Route choose(Request request) {
    Route own = request.detour;
    request.detour = null;
    if (request.endpoint != null) {
      return routeTo(request.endpoint);
    }
    if (own != null && own.moves() == current.moves()) {
      return own;
    }
    return detour == null || request.isStream() ? current : routeTo(detour);
  }

  /** Returns the current endpoint, followed by the others in failover order. */
  synchronized List<Endpoint> inFailoverOrder() {
    List<Endpoint> all = endpointsOf(names);
    Collections.rotate(all, -positionAfter(current.endpoint(), all));
    all.remove(current.endpoint());
    all.add(0, current.endpoint());
    return all;
  }

  Endpoint after(Endpoint endpoint) {
    List<Endpoint> all = endpointsOf(names);
    return all.get(positionAfter(endpoint, all));
  }

  /** Returns the endpoints of every name that's listed before the name this route uses. */
  List<Endpoint> before(Route route) {
    return endpointsOf(names.subList(0, names.indexOf(route.endpoint().name)));
  }

  /** Switches to another endpoint. Returns false if {@code from} isn't the current route. */
  synchronized boolean move(Route from, Endpoint to) {
    if (!from.equals(current)) {
      return false;
    }
    current = new Route(to, from.moves() + 1, true);
    detour = null;
    return true;
  }

  /**
   * Returns the route on which to retry a failed request, and sends later requests there too.
   * Returns null if no keepalives are running or the client has moved in the meantime.
   */
  synchronized Route detourAfter(Route failed) {
    if (sessions == 0 || failed.moves() != current.moves()) {
      return null;
    }
    Endpoint next = after(failed.endpoint());
    if (failed.endpoint() == (detour == null ? current.endpoint() : detour)) {
      detour = next;
    }
    return routeTo(next);
  }

  /** Detours requests to the given endpoint. Returns false if no keepalives are running. */
  synchronized boolean detourTo(Endpoint endpoint) {
    detour = sessions == 0 ? null : endpoint;
    return detour != null;
  }

  synchronized void endDetour() {
    detour = null;
  }

  synchronized void beginKeepalives() {
    sessions++;
  }

  synchronized void endKeepalives() {
    if (--sessions == 0) {
      // We rely on a confirmed keepalive to clear a detour, so without keepalives this one could
      // last forever.
      detour = null;
    }
  }

  synchronized boolean hasKeepalives() {
    return sessions > 0;
  }

  /** Resolves a path in the client's namespace. */
  String resolve(String path) {
    if (!path.startsWith("/")) {
      return base + path;
    }
    return GLOBAL.matcher(path).lookingAt() ? path : base + path.substring("/v1/".length());
  }

  static boolean isInNamespace(String resolvedPath) {
    return resolvedPath.startsWith("/v1/ns/") || !GLOBAL.matcher(resolvedPath).lookingAt();
  }

  private static List<Endpoint> endpointsOf(List<Name> names) {
    List<Endpoint> all = new ArrayList<>();
    names.forEach(name -> all.addAll(name.endpoints()));
    return all;
  }

  /**
   * Returns the index of the next endpoint. If a lookup has removed the given endpoint, returns the
   * index of the first address for the same name.
   */
  private static int positionAfter(Endpoint endpoint, List<Endpoint> all) {
    int position = all.indexOf(endpoint);
    return position >= 0
        ? (position + 1) % all.size()
        : all.stream().map(other -> other.name).toList().indexOf(endpoint.name);
  }

  private static URI parse(String text, boolean hasTlsSetting, boolean hasCredentials) {
    Arguments.require(
        !text.contains("@"), "endpoint URLs must not contain credentials; specify them separately");
    boolean isSecure = hasTlsSetting || (hasCredentials && !LOOPBACK.matcher(text).matches());
    String defaultScheme = isSecure ? "https://" : "http://";
    URI url =
        URI.create((text.contains("://") ? text : defaultScheme + text).replaceFirst("/+$", ""));
    boolean isHttp = "http".equals(url.getScheme()) || "https".equals(url.getScheme());
    Arguments.require(
        isHttp && url.getAuthority() != null && url.getQuery() == null,
        "invalid endpoint " + text + ": expected a URL such as http://host:2379");
    Arguments.require(
        !hasTlsSetting || url.getScheme().equals("https"),
        "endpoint "
            + text
            + " is unencrypted, but TLS is configured; use https:// or remove the TLS settings");
    return url;
  }
}
