package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.DirectoryIteratorException;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.ProblemException;

/**
 * Scans the directory in which a service's processes keep their {@linkplain SessionSocket sockets},
 * and deletes the sessions of processes that have died.
 */
final class SessionDirectory {
  /** A socket's address has room for 107 bytes, including the file's name. */
  private static final int PATH_MAX_BYTES = 70;

  private static final long SCAN_INTERVAL_MS = 500;
  private static final Logger LOG = LoggerFactory.getLogger(SessionDirectory.class);

  private final Core core;
  private final Kernel kernel;
  private final Path path;

  /** The sockets whose sessions this client isn't allowed to delete. */
  private final Set<Path> forbidden = ConcurrentHashMap.newKeySet();

  /** The sockets that a scan found to be from another boot, cluster, or namespace. */
  private final Set<Path> foreign = ConcurrentHashMap.newKeySet();

  private final AtomicInteger unfinishedScans = new AtomicInteger();
  private volatile long nextScanAt;
  private volatile boolean isIgnored;

  SessionDirectory(Core core, Kernel kernel, Path path) {
    this.core = core;
    this.kernel = kernel;
    this.path = path;
  }

  /**
   * Validates the option, and returns the absolute path, or null if there's no directory to use.
   */
  static Path resolve(Path option) {
    if (option == null || option.toString().isEmpty()) {
      return null;
    }
    if (!System.getProperty("os.name").equals("Linux")) {
      // Other kernels also refuse connections when a live process's backlog is full.
      LOG.warn("Ignoring the session directory {}, because it only works on Linux", option);
      return null;
    }
    Path path = option.toAbsolutePath();
    Arguments.require(
        path.toString().getBytes(UTF_8).length <= PATH_MAX_BYTES,
        "the session directory %s is too long; use a path of at most %d bytes"
            .formatted(path, PATH_MAX_BYTES));
    return path;
  }

  /** Creates a session's socket, or returns empty if we have to rely on the TTL instead. */
  Optional<SessionSocket> listen(String id, String scope) {
    if (isIgnored) {
      return Optional.empty();
    }
    try {
      return Optional.of(SessionSocket.listen(kernel, path, id, scope));
    } catch (SessionSocket.UnsupportedException e) {
      isIgnored = true;
      LOG.warn(
          "Ignoring the session directory {}, because {}; if this process crashes, it will keep"
              + " its locks until its session expires",
          path,
          e.getMessage());
      return Optional.empty();
    }
  }

  boolean isIgnored() {
    return isIgnored;
  }

  /** Returns whether a scan might find a dead process. This doesn't need a session. */
  boolean hasSuspect() {
    forbidden.removeIf(Files::notExists);
    foreign.removeIf(Files::notExists);
    try {
      for (SocketFile socket : sockets()) {
        if (!foreign.contains(socket.path())
            && kernel.isRefused(socket.path())
            && socket.owner() == kernel.userId()) {
          return true;
        }
      }
    } catch (IOException | DirectoryIteratorException e) {
      // The directory doesn't exist until the first session opens.
      LOG.trace("Failed to check the session directory {}", path, e);
    }
    return false;
  }

  /** Returns whether it's time for a scan that nobody is waiting for. */
  boolean isScanDue() {
    return !isIgnored && unfinishedScans.get() == 0 && Clock.now() >= nextScanAt;
  }

  /**
   * Starts looking for dead siblings of a session's socket. The future completes once we've tried
   * to delete their sessions, whatever the result.
   */
  CompletableFuture<Void> startScan(SessionSocket own, Signal stop) {
    unfinishedScans.incrementAndGet();
    nextScanAt = Clock.now() + SCAN_INTERVAL_MS;
    return core.background.start(() -> scan(own, stop));
  }

  private synchronized void scan(SessionSocket own, Signal stop) {
    try {
      for (SocketFile socket : sockets()) {
        if (!own.isSibling(socket)) {
          foreign.add(socket.path());
        } else if (kernel.isRefused(socket.path())) {
          delete(socket.sessionId(), socket.path(), stop);
        }
      }
    } catch (IOException | RuntimeException e) {
      LOG.debug("Failed to scan the session directory {}", path, e);
    } finally {
      unfinishedScans.decrementAndGet();
    }
  }

  /** Lists the other processes' sockets, apart from the forbidden ones. */
  private List<SocketFile> sockets() throws IOException {
    List<SocketFile> sockets = new ArrayList<>();
    try (DirectoryStream<Path> files = Files.newDirectoryStream(path)) {
      for (Path file : files) {
        if (!forbidden.contains(file) && !SessionSocket.isOpen(file)) {
          SocketFile.ofSession(file).ifPresent(sockets::add);
        }
      }
    }
    return sockets;
  }

  /** Deletes a dead process's session. If the cluster is unavailable, this ends the scan. */
  private void delete(String id, Path file, Signal stop) {
    try {
      Request request = Session.deletion(id).query("lost", true);
      core.transport.sendRelease(request, Call.within(Session.DELETION_WAIT_MS, stop));
      LOG.info("Closed session {}, because its process has died", id);
      Files.deleteIfExists(file);
    } catch (ProblemException | IOException e) {
      if (e instanceof ProblemException problem && problem.status() == 403) {
        forbidden.add(file);
        LOG.warn("Not allowed to close session {}, whose process has died: {}", id, e.getMessage());
      } else {
        LOG.debug("Failed to clean up after session {}; leaving it for the next scan", id, e);
      }
    }
  }
}
