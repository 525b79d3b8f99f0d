package quorate;

/** A member or a proxy has refused a request. The same request would fail again. */
public class ProblemException extends QuorateException {
  private static final long serialVersionUID = 1;

  private final int status;
  private final String code;
  private final String detail;

  /** Creates the exception. */
  public ProblemException(int status, String code, String detail) {
    super((status + " " + code).strip() + ": " + detail, null);
    this.status = status;
    this.code = code;
    this.detail = detail;
  }

  /** Returns the HTTP status. */
  public int status() {
    return status;
  }

  /** Returns the stable code, such as {@code queue-full}. It is empty if a proxy has refused. */
  public String code() {
    return code;
  }

  /** Returns the explanation for people. */
  public String detail() {
    return detail;
  }
}
