package quorate.internal;

import java.util.Map;
import quorate.ConfigOptions;
import quorate.PublishOptions;
import quorate.Rollout;

/** Builds the requests for one configuration. */
record Config(String path) {
  static Config named(String name) {
    String[] parts = name.split("/", -1);
    Arguments.require(
        parts.length == 2 && !parts[0].isEmpty() && !parts[1].isEmpty(),
        "invalid configuration name \"" + name + "\": expected app/environment, such as shop/prod");
    return new Config("configs/" + Resource.encode(parts[0]) + "/" + Resource.encode(parts[1]));
  }

  Request read(String suffix, ConfigOptions options, String client) {
    Request request = new Request("GET", path + suffix).query("client", client);
    // Only the full view says which values are secret.
    return options.secrets() ? request.query("secrets", "reveal").query("view", "full") : request;
  }

  Request report(String client, Json report) {
    return new Request("PUT", path + "/clients/" + Resource.encode(client)).body(report);
  }

  Request publish(Map<String, ?> changes, PublishOptions options) {
    Json body =
        new Json()
            .put("changes", Json.ofChanges(changes))
            .put("message", options.message())
            .put("rollout", options.rollout() == null ? null : encode(options.rollout()))
            .put("secret", options.secret().isEmpty() ? null : options.secret())
            .put("allow_exposed", options.allowExposed() ? true : null);
    return new Request("POST", path + "/releases").body(body);
  }

  private static Json encode(Rollout rollout) {
    Integer percent = rollout.maxFailurePercent();
    return new Json()
        .put("canaries", rollout.canaries())
        .put("bake", Clock.format(rollout.bake()))
        .put("timeout", Clock.format(rollout.timeout()))
        .put("max_failures", percent == null ? rollout.maxFailures() : percent + "%")
        .put("allow_restarts", rollout.allowRestarts());
  }
}
