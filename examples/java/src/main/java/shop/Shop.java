package shop;

/** The items {@code greeting} and {@code work.millis} of the configuration. */
record Shop(String greeting, long workMillis) {}
