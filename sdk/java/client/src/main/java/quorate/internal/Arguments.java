package quorate.internal;

import java.time.Duration;

/** Checks of what the program passes in. */
final class Arguments {
  private Arguments() {}

  static void require(boolean isValid, String rule) {
    if (!isValid) {
      throw new IllegalArgumentException(rule);
    }
  }

  static Duration positive(Duration duration, String name) {
    require(duration.toMillis() > 0, name + " must be positive");
    return duration;
  }
}
