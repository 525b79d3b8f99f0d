package quorate;

import java.util.Map;
import java.util.Optional;

/** A successful response of the REST API. */
public interface Response {
  /** Returns the HTTP status. */
  int status();

  /** Returns a header, ignoring the case of its name. */
  Optional<String> header(String name);

  /** Returns the body's bytes. */
  byte[] body();

  /**
   * Returns the body as a read-only map of strings, longs, doubles, booleans, nulls, lists and
   * maps. An empty body gives an empty map.
   *
   * @throws QuorateException if the body is not a JSON object
   */
  Map<String, Object> json();
}
