package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.io.InputStream;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Checks the decisions against the table that all of the SDKs share. */
class DecisionTest {
  @Test
  void decisionsMatchSharedTable() throws IOException {
    Json table;
    try (InputStream file = DecisionTest.class.getResourceAsStream("/decisions.json")) {
      table = Json.parse(new String(file.readAllBytes(), UTF_8));
    }
    List<Map<String, String>> cases = combinations(table.object("columns"));
    assertFalse(cases.isEmpty());
    for (Map<String, String> values : cases) {
      var expected =
          new Decision(
              named(Decision.Action.class, onlyMatch(table, "actions", values).text("action")),
              named(Decision.Routing.class, onlyMatch(table, "routes", values).text("route")));
      var actual =
          Decision.of(
              named(Decision.Kind.class, values.get("kind")),
              named(Decision.Phase.class, values.get("phase")),
              named(Decision.Result.class, values.get("result")),
              Boolean.parseBoolean(values.get("has_session")));
      assertEquals(expected, actual, values.toString());
    }
  }

  private static List<Map<String, String>> combinations(Json columns) {
    List<Map<String, String>> cases = List.of(Map.of());
    for (String column : columns.toMap().keySet()) {
      cases =
          cases.stream()
              .flatMap(rest -> columns.texts(column).stream().map(one -> with(rest, column, one)))
              .toList();
    }
    return cases;
  }

  private static Map<String, String> with(Map<String, String> values, String column, String value) {
    var extended = new HashMap<>(values);
    extended.put(column, value);
    return extended;
  }

  private static Json onlyMatch(Json table, String list, Map<String, String> values) {
    List<Json> rows = table.objects(list).stream().filter(row -> matches(row, values)).toList();
    assertEquals(1, rows.size(), list + " that match " + values);
    return rows.getFirst();
  }

  private static boolean matches(Json row, Map<String, String> values) {
    return values.keySet().stream()
        .allMatch(column -> !row.has(column) || row.texts(column).contains(values.get(column)));
  }

  private static <E extends Enum<E>> E named(Class<E> type, String name) {
    return Enum.valueOf(type, name.toUpperCase(Locale.ROOT).replace('-', '_'));
  }
}
