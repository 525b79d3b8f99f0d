package quorate;

/** Code of the program that the client calls. It can throw any exception. */
@FunctionalInterface
public interface Handler<T> {
  /** Handles a value. An exception counts as a failure. */
  void handle(T value) throws Exception;
}
