package quorate;

/**
 * No member has confirmed a request: its deadline has passed, or it is a write that is unsafe to
 * resend.
 */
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
