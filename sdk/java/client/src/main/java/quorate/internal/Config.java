package quorate.internal;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.stream.Collectors;
import quorate.ConfigOptions;
import quorate.Rollout;

/** The requests of one configuration. */
record Config(String path) {
  static Config named(String name) {
    String[] parts = name.split("/", -1);
    Arguments.require(
        parts.length == 2 && !parts[0].isEmpty() && !parts[1].isEmpty(),
        "a configuration has a name such as shop/prod");
    return new Config("configs/" + Resource.encode(parts[0]) + "/" + Resource.encode(parts[1]));
  }

  Request read(String suffix, ConfigOptions options, String client) {
    String labels =
        options.clientLabels().entrySet().stream()
            .map(label -> label.getKey() + ":" + label.getValue())
            .collect(Collectors.joining(","));
    Request request =
        new Request("GET", path + suffix).query("client", client).query("client_labels", labels);
    // Only the full view says which of the values are secret.
    return options.secrets() ? request.query("secrets", "reveal").query("view", "full") : request;
  }

  Request report(String client, Json report) {
    return new Request("PUT", path + "/clients/" + Resource.encode(client)).body(report);
  }

  Request publish(Map<String, ?> changes, String message, Rollout rollout) {
    Json body = new Json().put("changes", new LinkedHashMap<>(changes)).put("message", message);
    if (rollout != null) {
      body.put(
          "rollout",
          new Json()
              .put("allow_restarts", rollout.allowRestarts())
              .put("steps", rollout.steps().stream().map(Config::fieldsOf).toList()));
    }
    return new Request("POST", path + "/releases").body(body);
  }

  private static Map<String, Object> fieldsOf(Rollout.Step step) {
    return new Json()
        .put("percent", step.percent())
        .put("selector", step.selector())
        .put("min_acks", step.minAcks())
        .put(
            "max_failures",
            step.maxFailurePercent() == null ? step.maxFailures() : step.maxFailurePercent() + "%")
        .put("timeout", Clock.format(step.timeout()))
        .put("bake", Clock.format(step.bake()))
        .toMap();
  }
}
