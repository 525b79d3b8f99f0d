package quorate.internal;

/** Access token validation, shared with the Spring starter. */
public final class Tokens {
  private Tokens() {}

  /** Trims and validates a token. Errors name its source, but never its value. */
  public static String clean(String token, String source) {
    Arguments.require(token != null && !token.isBlank(), source + " is empty");
    String trimmed = token.strip();
    Arguments.require(
        trimmed.chars().allMatch(c -> c >= ' ' && c <= '~'),
        source + " can't be sent in an HTTP header: it must be a single line of printable ASCII");
    return trimmed;
  }
}
