package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.LinkOption.NOFOLLOW_LINKS;
import static java.nio.file.StandardCopyOption.ATOMIC_MOVE;

import java.io.IOException;
import java.net.ConnectException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HexFormat;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.QuorateException;

/**
 * A listening Unix socket that shows that a session's process is alive, since the kernel closes it
 * when the process dies.
 *
 * <p>The socket is named {@code ID.TAG}. The tag only matches on the same boot of the same host,
 * for the original file, and in the same cluster and namespace. Anywhere else, a refused connection
 * proves nothing.
 *
 * <p>We never accept a connection, so no interrupt can close the channel. Nor does a shutdown hook,
 * because holders keep running until the JVM halts. Subprocesses don't inherit the socket, since
 * the JDK closes their extra descriptors.
 */
final class SessionSocket implements AutoCloseable {
  private static final Pattern NAME = Pattern.compile("([0-9a-f]{1,16})\\.([0-9a-f]{16})");
  private static final Path BOOT_ID = Path.of("/proc/sys/kernel/random/boot_id");
  private static final int TAG_BYTES = 8;
  private static final int FILE_TYPE_MASK = 0170000;
  private static final int SOCKET_TYPE = 0140000;

  /** The JDK replaces anything smaller with its default of 50. */
  private static final int BACKLOG = 1;

  /** Keeps each socket from being collected along with a client whose holders are still working. */
  private static final Set<SessionSocket> OPEN = ConcurrentHashMap.newKeySet();

  private static final Logger LOG = LoggerFactory.getLogger(SessionSocket.class);

  private final String scope;
  private final String bootId;
  private final ServerSocketChannel channel;
  private Path file;
  private Object owner;

  private SessionSocket(Path file, String scope) throws IOException {
    this.file = file;
    this.scope = scope;
    bootId = Files.readString(BOOT_ID).strip();
    channel = ServerSocketChannel.open(StandardProtocolFamily.UNIX);
    OPEN.add(this);
  }

  /** Creates a session's socket. {@code scope} identifies its cluster and namespace. */
  static SessionSocket listen(Path directory, String id, String scope) {
    SessionSocket socket = null;
    try {
      Files.createDirectories(
          directory,
          PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString("rwx------")));
      socket = new SessionSocket(directory.resolve(id + ".new"), scope);
      socket.publish(id);
      return socket;
    } catch (IOException | RuntimeException e) {
      if (socket != null) {
        socket.close();
      }
      throw new QuorateException(
          "failed to create a socket in the session directory " + directory + ": " + e, e);
    }
  }

  /**
   * Returns the ID of the session that another file belongs to, if its process is provably dead.
   */
  Optional<String> deadSessionAt(Path other) {
    Matcher name = NAME.matcher(other.getFileName().toString());
    try {
      return name.matches() && isSibling(other, name.group(2)) && isRefused(other)
          ? Optional.of(name.group(1))
          : Optional.empty();
    } catch (IOException e) {
      // The file may be gone. A live process's backlog also fills up, which gives EAGAIN.
      return Optional.empty();
    }
  }

  /** Removes the file and then closes the socket, so that it never looks like a crash. */
  @Override
  public void close() {
    try (channel) {
      Files.deleteIfExists(file);
    } catch (IOException e) {
      LOG.warn("Failed to remove the session socket {}", file, e);
    }
    OPEN.remove(this);
  }

  /** Listens before renaming, because a socket that's only bound refuses connections too. */
  private void publish(String id) throws IOException {
    channel.bind(UnixDomainSocketAddress.of(file), BACKLOG);
    Map<String, Object> attributes = attributesOf(file);
    owner = attributes.get("uid");
    file = Files.move(file, file.resolveSibling(id + "." + tagOf(attributes)), ATOMIC_MOVE);
  }

  private boolean isSibling(Path other, String tag) throws IOException {
    Map<String, Object> attributes = attributesOf(other);
    return ((int) attributes.get("mode") & FILE_TYPE_MASK) == SOCKET_TYPE
        && attributes.get("uid").equals(owner)
        && tagOf(attributes).equals(tag);
  }

  private String tagOf(Map<String, Object> attributes) {
    String device = Long.toUnsignedString((long) attributes.get("dev"));
    String inode = Long.toUnsignedString((long) attributes.get("ino"));
    byte[] text = String.join(" ", bootId, device, inode, scope).getBytes(UTF_8);
    try {
      byte[] digest = MessageDigest.getInstance("SHA-256").digest(text);
      return HexFormat.of().formatHex(digest, 0, TAG_BYTES);
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException(e);
    }
  }

  private static Map<String, Object> attributesOf(Path file) throws IOException {
    return Files.readAttributes(file, "unix:mode,uid,dev,ino", NOFOLLOW_LINKS);
  }

  /** For a Unix socket, {@code ECONNREFUSED} is the only cause of a {@code ConnectException}. */
  private static boolean isRefused(Path file) throws IOException {
    try (var probe = SocketChannel.open(StandardProtocolFamily.UNIX)) {
      probe.configureBlocking(false);
      probe.connect(UnixDomainSocketAddress.of(file));
      return false;
    } catch (ConnectException e) {
      return true;
    }
  }
}
