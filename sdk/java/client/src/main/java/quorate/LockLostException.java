package quorate;

/** A lock, leadership or delivery is lost. Another client may have it, so stop the work. */
public class LockLostException extends QuorateException {
  private static final long serialVersionUID = 1;

  /** Creates the exception. */
  public LockLostException(String message) {
    super(message, null);
  }
}
