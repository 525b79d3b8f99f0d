package quorate;

/** The base class of the client's exceptions. */
public class QuorateException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** Creates the exception. The cause may be null. */
  public QuorateException(String message, Throwable cause) {
    super(message, cause);
  }
}
