package quorate.internal;

import java.util.Map;
import quorate.ConfigOptions;
import quorate.Quorate;

/** One-shot configuration reads for the Spring starter. This isn't part of the public API. */
public final class LiveRelease {
  private LiveRelease() {}

  /** Returns the live release's values without taking part in any rollout. */
  public static Map<String, Object> read(Quorate client, String name, ConfigOptions options) {
    return ((DefaultQuorate) client).untypedSettings(name, values -> {}, options).readOnce();
  }
}
