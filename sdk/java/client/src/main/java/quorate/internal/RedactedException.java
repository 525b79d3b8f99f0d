package quorate.internal;

import quorate.ConfigException;

/**
 * A failure whose message quotes no value. A report has only that message, also if the client reads
 * secrets, and the cause stays in the log. It is public for the Spring Boot starter.
 */
public final class RedactedException extends ConfigException {
  private static final long serialVersionUID = 1;

  /** Creates the exception. The cause may be null. */
  public RedactedException(String message, Throwable cause) {
    super(message, cause);
  }
}
