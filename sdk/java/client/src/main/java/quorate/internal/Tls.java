package quorate.internal;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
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

  static SSLContext trusting(Path caFile) {
    try (InputStream pem = Files.newInputStream(caFile)) {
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

  /** Returns whether the server answered the handshake with something other than TLS. */
  static boolean isPlaintext(Throwable error) {
    // The JDK has no exception type for this.
    return error instanceof SSLException
        && String.valueOf(error.getMessage()).matches("(?i).*unrecognized SSL message.*");
  }

  static boolean isUntrusted(Throwable error) {
    return Stream.iterate(error, Objects::nonNull, Throwable::getCause)
        .anyMatch(
            cause ->
                cause instanceof CertificateException
                    || cause instanceof SSLPeerUnverifiedException);
  }
}
