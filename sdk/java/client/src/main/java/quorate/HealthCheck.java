package quorate;

/**
 * Checks that a service works with its {@linkplain ConfigOptions#health() configuration}, or that a
 * {@linkplain Election#run(String, Handler, HealthCheck) leader} is still doing its job. A check
 * that returns a boolean is a {@link Condition}.
 */
@FunctionalInterface
public interface HealthCheck {
  /**
   * Returns normally if the service is healthy, and throws if it isn't. The thread is interrupted
   * once the result no longer matters, for example because the next release has arrived.
   */
  void check() throws Exception;

  /** A health check that can also fail by returning false. */
  @FunctionalInterface
  interface Condition extends HealthCheck {
    /** Returns whether the service is healthy. */
    boolean isHealthy() throws Exception;

    @Override
    default void check() throws Exception {
      if (!isHealthy()) {
        throw new ConfigException("the callback returned false", null);
      }
    }
  }
}
