package quorate;

/** A release does not fit the model, needs a missing secret, or was refused by the program. */
public class ConfigException extends QuorateException {
  private static final long serialVersionUID = 1;

  /** Creates the exception. The cause may be null. */
  public ConfigException(String message, Throwable cause) {
    super(message, cause);
  }
}
