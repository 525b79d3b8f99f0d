package quorate;

/** A lock, permit or leadership was not free in time. The caller has left the wait queue. */
public class LockHeldException extends ProblemException {
  private static final long serialVersionUID = 1;

  private final String holder;

  /** Creates the exception. */
  public LockHeldException(String detail, String holder) {
    super(409, "lock-held", detail);
    this.holder = holder;
  }

  /** Returns the name of a client that held it during the call, or an empty string. */
  public String holder() {
    return holder;
  }
}
