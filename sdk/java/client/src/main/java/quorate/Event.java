package quorate;

import java.util.Map;

/**
 * An event of a stream of the REST API.
 *
 * @param name its kind, such as {@code held}
 * @param data its JSON, as {@link Response#json()} gives it
 */
public record Event(String name, Map<String, Object> data) {}
