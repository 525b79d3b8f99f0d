package quorate.internal;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.net.ConnectException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.SocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;

/** Asks Linux for the facts that prove a process's death. */
class Kernel {
  String bootId() throws IOException {
    return Files.readString(Path.of("/proc/sys/kernel/random/boot_id")).strip();
  }

  /** Returns the process's effective user ID. */
  int userId() throws IOException {
    for (String line : Files.readAllLines(Path.of("/proc/self/status"), ISO_8859_1)) {
      if (line.startsWith("Uid:")) {
        return Integer.parseUnsignedInt(line.split("\\s+")[2]);
      }
    }
    throw new IOException("/proc/self/status has no user ID");
  }

  /** Returns whether connecting to a Unix socket fails with {@code ECONNREFUSED}. */
  boolean isRefused(Path socket) {
    try (var probe = SocketChannel.open(StandardProtocolFamily.UNIX)) {
      probe.configureBlocking(false);
      probe.connect(UnixDomainSocketAddress.of(socket));
      return false;
    } catch (ConnectException e) {
      // For a Unix socket, this exception has no other cause.
      return true;
    } catch (IOException e) {
      // The file may be gone. A live process's backlog also fills up, which gives EAGAIN.
      return false;
    }
  }
}
