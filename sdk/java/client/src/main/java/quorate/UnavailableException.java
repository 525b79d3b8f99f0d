package quorate;

/** No member has executed a request before its deadline, as far as the client knows. */
public class UnavailableException extends QuorateException {
  private static final long serialVersionUID = 1;

  private final boolean isOutcomeUnknown;

  /** Creates the exception. The cause may be null. */
  public UnavailableException(String message, boolean isOutcomeUnknown, Throwable cause) {
    super(message, cause);
    this.isOutcomeUnknown = isOutcomeUnknown;
  }

  /** Returns whether a write may have happened, or may still happen. */
  public boolean isOutcomeUnknown() {
    return isOutcomeUnknown;
  }
}
