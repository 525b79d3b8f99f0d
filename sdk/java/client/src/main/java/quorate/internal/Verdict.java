package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.util.regex.Pattern;
import quorate.LockHeldException;
import quorate.ProblemException;
import quorate.Response;
import quorate.internal.Decision.Result;

/**
 * What a response means, given that a proxy may answer any request with any status. The test cases
 * are in sdk/tests/responses.json.
 *
 * @param failure how the attempt failed, or null if it succeeded
 * @param problem the member's problem, which is empty if there is none
 * @param error the failure's cause, or null if the attempt succeeded
 */
record Verdict(Result failure, Json problem, Exception error) {
  private static final Pattern REVISION = Pattern.compile("[0-9]+");

  /** Classifies the response to a request for {@code path}, which must be absolute. */
  static Verdict of(String path, boolean isStream, Response response) {
    if (response.status() / 100 != 2 && response.status() != 304) {
      return ofError(response);
    }
    if (path.startsWith("/v1/")
        && response.header("Revision").filter(REVISION.asMatchPredicate()).isEmpty()) {
      return ofProxy(response, "a Revision header; a proxy either sent it or removed the header");
    }
    if (isStream && !hasType(response, Exchange.STREAM_TYPE)) {
      var error = new IllegalArgumentException(path + " is not an event stream");
      return new Verdict(Result.REJECTED, new Json(), error);
    }
    if (path.equals(Credentials.LOGIN_PATH)
        && !Json.parseOrEmpty(text(response)).hasText("token")) {
      return ofProxy(response, "an access token, so a proxy may have answered the login");
    }
    return new Verdict(null, new Json(), null);
  }

  boolean isSuccess() {
    return failure == null;
  }

  boolean hasProblem() {
    return problem.has("code");
  }

  /** Returns whether the attempt failed in a way that may still have applied a write. */
  boolean isOutcomeUnknown() {
    return failure == Result.BROKEN || problem.has("outcome");
  }

  private static Verdict ofProxy(Response response, String missing) {
    var error = new IOException("got a " + response.status() + " response without " + missing);
    return new Verdict(Result.BROKEN, new Json(), error);
  }

  private static Verdict ofError(Response response) {
    boolean isProblem = hasType(response, "application/problem+json");
    Json document = isProblem ? Json.parseOrEmpty(text(response)) : new Json();
    Json problem = document.hasText("code") ? document : new Json();
    return new Verdict(resultOf(response.status(), problem), problem, errorOf(response, problem));
  }

  private static Result resultOf(int status, Json problem) {
    if (!problem.has("code") && (status >= 500 || status == 408 || status == 429)) {
      return Result.BROKEN;
    }
    if (problem.isTrue("retryable") || problem.has("outcome")) {
      return status >= 500 ? Result.UNAVAILABLE : Result.THROTTLED;
    }
    return status == 401 ? Result.UNAUTHORIZED : Result.REJECTED;
  }

  private static ProblemException errorOf(Response response, Json problem) {
    String detail = problem.text("detail");
    return switch (problem.text("code")) {
      case "" -> new ProblemException(response.status(), "", "%.200s".formatted(text(response)));
      case "lock-held" -> new LockHeldException(detail, problem.object("holder").text("name"));
      case String code -> new ProblemException(response.status(), code, detail);
    };
  }

  private static boolean hasType(Response response, String mediaType) {
    return response.header("Content-Type").orElse("").startsWith(mediaType);
  }

  private static String text(Response response) {
    return new String(response.body(), UTF_8);
  }
}
