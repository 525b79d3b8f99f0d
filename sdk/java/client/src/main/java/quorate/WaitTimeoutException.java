package quorate;

/** A barrier did not open within the maximum wait. */
public class WaitTimeoutException extends QuorateException {
  private static final long serialVersionUID = 1;

  /** Creates the exception. */
  public WaitTimeoutException(String message) {
    super(message, null);
  }
}
