package quorate.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.UnixDomainSocketAddress;
import java.nio.channels.SocketChannel;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.MapConfigurationPropertySource;
import quorate.Held;
import quorate.LockLostException;
import quorate.Quorate;
import quorate.spring.QuorateProperties;

/** Tests the parts of the session directory that are specific to Java. */
@EnabledOnOs(OS.LINUX)
class SessionDirTest extends MemberFixture {
  @TempDir Path directory;

  @Test
  void socketOutlastsInterruptsAndClientUntilHolderStops() throws Exception {
    Quorate owner = MEMBER.builder().namespace(namespace).sessionDir(directory).build();
    Held held = owner.lock("job");
    Thread.currentThread().interrupt();
    assertThrows(CancellationException.class, () -> owner.lock("other"));
    owner.close(Duration.ZERO);
    assertTrue(Thread.interrupted());
    System.gc();

    try (var probe =
        SocketChannel.open(UnixDomainSocketAddress.of(directory.resolve(files().getFirst())))) {
      assertTrue(probe.isConnected());
    }
    assertThrows(LockLostException.class, held::close);
    eventually(() -> files().isEmpty());
  }

  @Test
  void springPropertySetsDirectory() {
    var source =
        new MapConfigurationPropertySource(
            Map.of("quorate.endpoints", MEMBER.url(), "quorate.session-dir", directory.toString()));
    var properties = new Binder(source).bind("quorate", QuorateProperties.class).get();
    try (Quorate owner = properties.toBuilder().namespace(namespace).ttl(LONG).build()) {
      owner.lock("job").close();
      assertEquals(1, files().size());
    }
  }

  private List<String> files() {
    return List.of(directory.toFile().list());
  }
}
