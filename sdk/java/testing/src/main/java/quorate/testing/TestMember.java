package quorate.testing;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.UncheckedIOException;
import java.net.URLEncoder;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.Map;
import quorate.ProblemException;
import quorate.Quorate;
import quorate.QuorateException;
import quorate.internal.DefaultBuilder;

/**
 * A real, disposable member for tests, which listens on a free loopback port. It stops and deletes
 * its data when you close it or the JVM exits.
 *
 * <pre>{@code
 * try (TestMember member = TestMember.start();
 *     Quorate quorate = member.builder().build()) {
 *   Held held = quorate.lock("job");
 *   member.loseLock(quorate, "job");
 *   held.lost().toCompletableFuture().join();
 * }
 * }</pre>
 */
public final class TestMember implements AutoCloseable {
  /** This is generous so that a slow machine or a breakpoint doesn't fail a test. */
  private static final Duration TIMEOUT = Duration.ofMinutes(2);

  private static final DateTimeFormatter TICK =
      DateTimeFormatter.ofPattern("uuuu-MM-dd'T'HH:mm:ss'.000Z'").withZone(ZoneOffset.UTC);

  private final Process process;
  private final PrintWriter commands;
  private final BufferedReader replies;
  private final String url;
  private volatile boolean inOutage;

  private TestMember(Process process) {
    this.process = process;
    commands = new PrintWriter(process.outputWriter(UTF_8), true);
    replies = process.inputReader(UTF_8);
    url = readReply();
  }

  /**
   * Starts a member and waits until it's serving. This runs the binary named by the {@code
   * QUORATE_PROGRAM} environment variable, or else {@code quorate} from the PATH.
   *
   * @throws QuorateException if the binary is missing or fails to start
   */
  public static TestMember start() {
    String override = System.getenv("QUORATE_PROGRAM");
    String program = override == null || override.isEmpty() ? "quorate" : override;
    try {
      return new TestMember(new ProcessBuilder(program, "test-member").start());
    } catch (IOException e) {
      throw new QuorateException(
          "failed to run "
              + program
              + ". Get the quorate binary from the release files (see the install guide,"
              + " docs/install.md), then add it to PATH or set QUORATE_PROGRAM to its location",
          e);
    }
  }

  /** Returns the URL that clients use to reach this member. */
  public String url() {
    return url;
  }

  /**
   * Returns a builder for a client of this member. It ignores the {@code QUORATE_*} environment
   * variables, and sets the TTL and timeout to two minutes.
   */
  public Quorate.Builder builder() {
    return new DefaultBuilder(Map.of()).endpoints(url).ttl(TIMEOUT).timeout(TIMEOUT);
  }

  /**
   * Takes a lock away from its holder, which finds out shortly afterward.
   *
   * @param client any client in the lock's namespace
   * @throws IllegalStateException if the lock isn't held
   */
  public void loseLock(Quorate client, String name) {
    checkReachable();
    String path = path("locks", name);
    if (!(client.request("GET", path, null).json().get("holder") instanceof Map<?, ?> holder)) {
      throw new IllegalStateException("lock \"" + name + "\" is not held in this namespace");
    }
    client.request("DELETE", path + "/claims/" + holder.get("id") + "?force=true", null);
  }

  /**
   * Deposes an election's leader.
   *
   * @param client any client in the election's namespace
   * @throws IllegalStateException if the election has no leader
   */
  public void loseLeadership(Quorate client, String name) {
    checkReachable();
    String path = path("elections", name);
    if (!(client.request("GET", path, null).json().get("leader") instanceof Map<?, ?> leader)) {
      throw new IllegalStateException("election \"" + name + "\" has no leader in this namespace");
    }
    client.request("DELETE", path + "/candidates/" + leader.get("id"), null);
  }

  /**
   * Fires a schedule, without waiting for the handler to run.
   *
   * @param client any client in the schedule's namespace
   * @throws IllegalStateException if the schedule doesn't exist
   */
  public void fireTick(Quorate client, String name) {
    fireTick(client, name, Instant.now());
  }

  /**
   * Like {@link #fireTick(Quorate, String)}, but tells the handler that the tick was due at {@code
   * due}. The tick is still delivered immediately.
   */
  public void fireTick(Quorate client, String name, Instant due) {
    checkReachable();
    try {
      client.request("GET", path("schedules", name), null);
    } catch (ProblemException e) {
      if (e.status() == 404) {
        throw new IllegalStateException(
            "schedule \"" + name + "\" does not exist in this namespace", e);
      }
      throw e;
    }
    client.queue(name).send(TICK.format(due));
  }

  /**
   * Cuts every client off from the member until you call {@link #endOutage}. In the meantime, the
   * methods that take a client throw {@link IllegalStateException}.
   */
  public void startOutage() {
    send("start-outage");
    inOutage = true;
  }

  /** Lets clients reach the member again, at the same URL and with the same data. */
  public void endOutage() {
    send("end-outage");
    inOutage = false;
  }

  /** Stops the member and deletes its data. */
  @Override
  public void close() {
    commands.close();
    process.onExit().join();
  }

  private void checkReachable() {
    if (inOutage) {
      throw new IllegalStateException(
          "can't reach the member during an outage; call endOutage first");
    }
  }

  private static String path(String kind, String name) {
    return kind + "/" + URLEncoder.encode(name, UTF_8).replace("+", "%20");
  }

  private synchronized void send(String command) {
    // This doesn't throw if the member has exited, but reading the reply will tell us why.
    commands.println(command);
    readReply();
  }

  private String readReply() {
    try {
      String reply = replies.readLine();
      if (reply == null) {
        String reason = new String(process.getErrorStream().readAllBytes(), UTF_8);
        throw new QuorateException("the test member exited: " + reason.strip(), null);
      }
      return reply;
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
