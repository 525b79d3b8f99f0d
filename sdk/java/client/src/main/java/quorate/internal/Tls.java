package quorate.internal;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.NoSuchAlgorithmException;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.util.Objects;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLPeerUnverifiedException;
import org.apache.hc.core5.ssl.SSLContexts;

/** Sets up trust in a private CA, and recognizes the TLS errors that shouldn't be retried. */
final class Tls {
  private Tls() {}

  /** Asks the JDK first, because before HttpCore 5.5, createDefault ignores the JVM's default. */
  static SSLContext systemDefault() {
    try {
      return SSLContext.getDefault();
    } catch (NoSuchAlgorithmException e) {
      return SSLContexts.createDefault();
    }
  }

  static SSLContext trusting(Path caFile) {
    try (InputStream pem = open(caFile)) {
      KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
      store.load(null, null);
      for (Certificate ca : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
        store.setCertificateEntry("ca-" + store.size(), ca);
      }
      Arguments.require(store.size() > 0, "no certificates found in " + caFile);
      return SSLContexts.custom().loadTrustMaterial(store, null).build();
    } catch (IOException | GeneralSecurityException e) {
      throw new IllegalArgumentException("failed to read CA certificates from " + caFile, e);
    }
  }

  /** Opens a CA file, skipping the byte order mark that may precede each PEM block. */
  private static InputStream open(Path caFile) throws IOException {
    // Latin-1 preserves every byte, so a DER file still works.
    String bytes = Files.readString(caFile, ISO_8859_1);
    Arguments.require(!bytes.contains("B\0E\0G\0I\0N"), caFile + " is UTF-16; save it as UTF-8");
    return new ByteArrayInputStream(bytes.replace("\357\273\277---", "---").getBytes(ISO_8859_1));
  }

  /** Returns whether the server answered the handshake with something other than TLS. */
  static boolean isPlaintext(Throwable error) {
    // The JDK has no exception type for this.
    return error instanceof SSLException
        && String.valueOf(error.getMessage()).matches("(?i).*unrecognized SSL message.*");
  }

  static boolean isUntrusted(Throwable error) {
    return Stream.iterate(error, Objects::nonNull, Throwable::getCause)
        .anyMatch(cause ->
            cause instanceof CertificateException || cause instanceof SSLPeerUnverifiedException);
  }
}
