package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.InputStream;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import quorate.Response;

/** Checks how responses and stream lines are classified, using the table that all SDKs share. */
class VerdictTest {
  private record Received(int status, Json headers, byte[] body) implements Response {
    @Override
    public Optional<String> header(String name) {
      String key = name.toLowerCase(Locale.ROOT);
      return headers.has(key) ? Optional.of(headers.text(key)) : Optional.empty();
    }

    @Override
    public Map<String, Object> json() {
      throw new UnsupportedOperationException();
    }
  }

  @Test
  void responsesMatchSharedTable() throws IOException {
    for (Json row : cases("responses")) {
      String name = row.text("name");
      String request = row.text("request");
      Verdict verdict =
          Verdict.of(
              request.equals("other") ? "/health" : "/v1/locks/a",
              request.equals("stream"),
              new Received(
                  Math.toIntExact(row.number("status")),
                  row.object("headers"),
                  row.text("body").getBytes(UTF_8)));
      String result = verdict.isSuccess() ? "success" : nameOf(verdict.failure());
      assertEquals(row.text("result"), result, name);
      assertEquals(row.text("code"), verdict.problem().text("code"), name);
      assertEquals(row.isTrue("unknown"), verdict.isOutcomeUnknown(), name);
      if (row.has("mentions")) {
        assertTrue(verdict.error().getMessage().contains(row.text("mentions")), name);
      }
    }
  }

  @Test
  void linesMatchSharedTable() throws IOException {
    for (Json row : cases("lines")) {
      String line = row.text("line");
      assertEquals(row.text("result"), nameOf(StreamLine.of(line).kind()), line);
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"", "<h1>Back soon</h1>", "{}", "{\"token\":\"\"}", "{\"token\":{}}"})
  void loginWithoutTokenIsBroken(String body) {
    assertEquals(Decision.Result.BROKEN, login(body).failure());
  }

  @Test
  void loginWithTokenNeedsNoRevision() {
    assertTrue(login("{\"token\":\"issued\"}").isSuccess());
  }

  private static Verdict login(String body) {
    var response = new Received(200, new Json(), body.getBytes(UTF_8));
    return Verdict.of(Credentials.LOGIN_PATH, false, response);
  }

  private static List<Json> cases(String list) throws IOException {
    try (InputStream file = VerdictTest.class.getResourceAsStream("/responses.json")) {
      List<Json> cases = Json.parse(new String(file.readAllBytes(), UTF_8)).objects(list);
      assertFalse(cases.isEmpty());
      return cases;
    }
  }

  private static String nameOf(Enum<?> value) {
    return value.name().toLowerCase(Locale.ROOT);
  }
}
