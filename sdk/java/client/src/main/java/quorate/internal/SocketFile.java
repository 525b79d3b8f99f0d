package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.LinkOption.NOFOLLOW_LINKS;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HexFormat;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Pattern;

/**
 * A file in the session directory.
 *
 * <p>A session's socket is named {@code ID.TAG}. The tag only matches on the same boot of the same
 * host, for the original file, and in the same cluster and namespace. Anywhere else, a refused
 * connection proves nothing.
 */
record SocketFile(Path path, int mode, int owner, long device, long inode) {
  private static final Pattern NAME = Pattern.compile("[0-9a-f]{1,16}\\.[0-9a-f]{16}");
  private static final int TAG_BYTES = 8;
  private static final int FILE_TYPE_MASK = 0170000;
  private static final int SOCKET_TYPE = 0140000;

  static SocketFile read(Path path) throws IOException {
    Map<String, Object> attributes =
        Files.readAttributes(path, "unix:mode,uid,dev,ino", NOFOLLOW_LINKS);
    return new SocketFile(
        path,
        (int) attributes.get("mode"),
        (int) attributes.get("uid"),
        (long) attributes.get("dev"),
        (long) attributes.get("ino"));
  }

  /** Reads a file, or returns empty if it's gone or isn't a session's socket. */
  static Optional<SocketFile> ofSession(Path path) {
    if (!NAME.matcher(path.getFileName().toString()).matches()) {
      return Optional.empty();
    }
    try {
      return Optional.of(read(path)).filter(file -> (file.mode & FILE_TYPE_MASK) == SOCKET_TYPE);
    } catch (IOException e) {
      return Optional.empty();
    }
  }

  String sessionId() {
    return path.getFileName().toString().split("\\.")[0];
  }

  /** Returns the path that this file would have if it was created in the given boot and scope. */
  Path taggedPath(String bootId, String scope) {
    String text =
        String.join(
            " ", bootId, Long.toUnsignedString(device), Long.toUnsignedString(inode), scope);
    try {
      byte[] digest = MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8));
      return path.resolveSibling(
          sessionId() + "." + HexFormat.of().formatHex(digest, 0, TAG_BYTES));
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException(e);
    }
  }
}
