package quorate;

/** The newest release of a configuration that the program has accepted. */
public interface Settings<T> extends AutoCloseable {
  /** Returns the values, which all come from one release. */
  T values();

  /** Returns the version of that release. */
  long version();

  /** Returns whether a newer release may exist: no member with a quorum is connected. */
  boolean isStale();

  /**
   * Reports the release as failed, and waits up to 3 s for a member. Call it before a close that an
   * exception causes: a rollout takes a plain close for a deployment. It ends the health checks of
   * this release.
   */
  void reportFailure(Throwable error);

  /**
   * Stops following releases. The values stay. A release that is being applied gets up to 3 s, and
   * so does the last report, because a rollout counts a client that leaves without a result as
   * failed.
   */
  @Override
  void close();
}
