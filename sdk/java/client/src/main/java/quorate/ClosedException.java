package quorate;

/** The client is closed, or began to close while the call waited. */
public class ClosedException extends QuorateException {
  private static final long serialVersionUID = 1;

  /** Creates the exception. */
  public ClosedException() {
    super("the client is closed", null);
  }
}
