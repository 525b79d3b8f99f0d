package quorate;

import static java.nio.charset.StandardCharsets.UTF_8;

/**
 * A queue that gives each message to one handler at a time, and at least once.
 *
 * <pre>{@code
 * Queue emails = quorate.queue("emails");
 * emails.send("ann@example.com");
 * emails.work(message -> mail(message.text()), WorkOptions.DEFAULT.withMaxAttempts(5));
 * }</pre>
 */
public interface Queue {
  /** Sends text as UTF-8, and returns the id of the message. */
  default String send(String text) {
    return send(text.getBytes(UTF_8), SendOptions.DEFAULT);
  }

  /**
   * Sends bytes, and returns the id of the message.
   *
   * @throws ProblemException with the code {@code queue-full}
   */
  String send(byte[] value, SendOptions options);

  /** Handles one message at a time. See {@link #work(Handler, WorkOptions)}. */
  default Worker work(Handler<Message> handler) {
    return work(handler, WorkOptions.DEFAULT);
  }

  /**
   * Handles messages in the background. If the handler returns, the message is done. If it throws,
   * the message comes again after a delay that doubles from 1 s to 5 min.
   *
   * <p>The client interrupts a handler only when its delivery is over: after its timeout, a lost
   * session, or the end of a drain.
   */
  Worker work(Handler<Message> handler, WorkOptions options);
}
