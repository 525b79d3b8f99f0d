package quorate.internal;

import static java.nio.file.StandardCopyOption.ATOMIC_MOVE;

import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.ServerSocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.QuorateException;

/**
 * A listening Unix socket that shows that a session's process is alive, since the kernel closes it
 * when the process dies.
 *
 * <p>We never accept a connection, so no interrupt can close the channel. Nor does a shutdown hook,
 * because holders keep running until the JVM halts. Subprocesses don't inherit the socket, since
 * the JDK closes their extra descriptors.
 */
final class SessionSocket implements AutoCloseable {
  /** Indicates that a socket in this directory couldn't prove whether its process is alive. */
  static final class UnsupportedException extends Exception {
    private static final long serialVersionUID = 1;

    UnsupportedException(String reason) {
      super(reason);
    }
  }

  /** The JDK replaces anything smaller with its default of 50. */
  private static final int BACKLOG = 1;

  /** Keeps each socket from being collected along with a client whose holders are still working. */
  private static final Set<SessionSocket> OPEN = ConcurrentHashMap.newKeySet();

  private static final Logger LOG = LoggerFactory.getLogger(SessionSocket.class);

  private final String scope;
  private final String bootId;
  private final ServerSocketChannel channel;
  private volatile Path file;
  private int owner;

  private SessionSocket(Path file, String bootId, String scope) throws IOException {
    this.file = file;
    this.bootId = bootId;
    this.scope = scope;
    channel = ServerSocketChannel.open(StandardProtocolFamily.UNIX);
    OPEN.add(this);
  }

  /** Creates a session's socket. {@code scope} identifies its cluster and namespace. */
  static SessionSocket listen(Kernel kernel, Path directory, String id, String scope)
      throws UnsupportedException {
    String bootId = readBootId(kernel);
    try {
      Files.createDirectories(
          directory,
          PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString("rwx------")));
      var socket = new SessionSocket(directory.resolve(id + ".new"), bootId, scope);
      socket.publish(kernel);
      return socket;
    } catch (IOException | RuntimeException e) {
      throw new QuorateException(
          "failed to create a socket in the session directory " + directory + ": " + e, e);
    }
  }

  /** Returns whether this process is listening on the file. */
  static boolean isOpen(Path file) {
    return OPEN.stream().anyMatch(socket -> socket.file.equals(file));
  }

  /** Returns whether a refused connection to another socket would prove that its process died. */
  boolean isSibling(SocketFile other) {
    return other.owner() == owner && other.taggedPath(bootId, scope).equals(other.path());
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
  private void publish(Kernel kernel) throws IOException, UnsupportedException {
    try {
      channel.bind(UnixDomainSocketAddress.of(file), BACKLOG);
      if (kernel.isRefused(file)) {
        throw new UnsupportedException("its file system refuses connections to live sockets");
      }
      SocketFile bound = SocketFile.read(file);
      owner = bound.owner();
      file = Files.move(file, bound.taggedPath(bootId, scope), ATOMIC_MOVE);
    } catch (IOException | UnsupportedException | RuntimeException e) {
      close();
      throw e;
    }
  }

  private static String readBootId(Kernel kernel) throws UnsupportedException {
    try {
      String bootId = kernel.bootId();
      if (bootId.isEmpty()) {
        // Containers hide a file in /proc by mounting /dev/null over it.
        throw new UnsupportedException("the boot ID is empty");
      }
      return bootId;
    } catch (IOException e) {
      throw new UnsupportedException("the boot ID is unreadable (" + e + ")");
    }
  }
}
