package quorate.internal;

/**
 * A classified line from an event stream. The test cases are in sdk/tests/responses.json.
 *
 * @param event the line's JSON object, which is empty for a heartbeat
 */
record StreamLine(Kind kind, Json event) {
  enum Kind {
    HEARTBEAT,
    EVENT,
    /** The member sent a {@code goaway}. */
    UNAVAILABLE,
    /** The line isn't an event, so it can't have come from a member. */
    BROKEN
  }

  static StreamLine of(String line) {
    if (line.isBlank()) {
      return new StreamLine(Kind.HEARTBEAT, new Json());
    }
    Json event = Json.parseOrEmpty(line);
    if (!event.hasText("event")) {
      return new StreamLine(Kind.BROKEN, event);
    }
    return new StreamLine(
        event.text("event").equals("goaway") ? Kind.UNAVAILABLE : Kind.EVENT, event);
  }
}
