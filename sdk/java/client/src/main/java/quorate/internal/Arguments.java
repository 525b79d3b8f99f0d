package quorate.internal;

import java.time.Duration;

/** Validates arguments supplied by the application. */
final class Arguments {
  private Arguments() {}

  static void require(boolean isValid, String rule) {
    if (!isValid) {
      throw new IllegalArgumentException(rule);
    }
  }

  static Duration positive(Duration duration, String name) {
    require(Clock.millis(duration) > 0, name + " must be positive");
    return duration;
  }
}
