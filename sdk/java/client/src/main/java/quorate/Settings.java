package quorate;

/** The newest release of a configuration that the program has accepted. */
public interface Settings<T> extends AutoCloseable {
  /** Returns the values, which all come from one release. */
  T values();

  /** Returns the version of that release. */
  long version();

  /** Stops following releases. The values stay. */
  @Override
  void close();
}
