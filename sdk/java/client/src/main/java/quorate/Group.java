package quorate;

import java.util.List;

/**
 * A list of the clients that are running.
 *
 * <pre>{@code
 * try (var membership = quorate.group("api").join("10.0.0.7:8080")) {
 *   serve();
 * }
 * }</pre>
 */
public interface Group {
  /**
   * Joins with a value that others can read. After a lost session or a removal by an operator, the
   * client joins again.
   */
  Membership join(String value);

  /** Returns the members. */
  List<Member> members();

  /** Follows the members: the present ones, and then all of them after each change. */
  Subscription<List<Member>> observe();

  /**
   * A member of a group.
   *
   * @param value what it has joined with
   * @param name the name of its client, or an empty string
   */
  record Member(String value, String name) {}

  /** This client's entry in a group. */
  interface Membership extends AutoCloseable {
    /** Leaves the group. It waits for a second at most, and then continues in the background. */
    @Override
    void close();
  }
}
