package quorate.internal;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.Optional;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * A file that stores the last live release the application accepted, without its secrets. Errors in
 * reading or writing the file are only logged.
 *
 * @param source identifies the cluster, namespace, and configuration
 */
record ConfigCache(Path file, String source) {
  private static final Logger LOG = LoggerFactory.getLogger(ConfigCache.class);

  static ConfigCache of(Path file, Transport transport, Config configuration) {
    Endpoints endpoints = transport.endpoints;
    // During an outage, we'd have no way to find out the access token's namespace.
    Arguments.require(
        endpoints.hasNamespace() || !transport.credentials.isToken(),
        "a namespace is required when using a cache with an access token; set the namespace option"
            + " or QUORATE_NAMESPACE");
    return new ConfigCache(
        file, endpoints.sorted() + " " + endpoints.resolve(configuration.path()));
  }

  Optional<Release> read() {
    try {
      Json document = Json.parse(Files.readString(file));
      if (document.text("source").equals(source)) {
        return Optional.of(Release.of(document, /* isStale= */ true));
      }
      LOG.warn("Ignoring cache file {}: it doesn't contain a release for {}", file, source);
    } catch (NoSuchFileException e) {
      LOG.debug("Cache file {} doesn't exist yet", file);
    } catch (IOException | RuntimeException e) {
      LOG.warn("Ignoring unusable cache file {}: {}", file, e.toString());
    }
    return Optional.empty();
  }

  void write(Release release) {
    Json document =
        new Json()
            .put("source", source)
            .put("version", release.version())
            .put("revision", release.revision())
            .put("values", release.withoutSecrets().values())
            .put("secrets", release.secrets());
    try {
      replaceFile(Json.encode(document));
    } catch (IOException | RuntimeException e) {
      LOG.warn("Failed to write cache file {}: {}", file, e.toString());
    }
  }

  private void replaceFile(byte[] content) throws IOException {
    Path folder = file.toAbsolutePath().getParent();
    if (!Files.isDirectory(folder)) {
      Files.createDirectories(folder);
    }
    // The temporary file gets a unique name and mode 600.
    Path temporary = Files.createTempFile(folder, ".quorate", null);
    try {
      Files.move(Files.write(temporary, content), file, StandardCopyOption.ATOMIC_MOVE);
    } finally {
      Files.deleteIfExists(temporary);
    }
  }
}
