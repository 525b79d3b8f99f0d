package quorate.driver;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** The model for {@code sdk/tests/bindings.json}. */
record Table(
    Optional<Integer> poolSize,
    Optional<Long> count,
    Optional<Double> ratio,
    Optional<String> label,
    Optional<Boolean> debug,
    Optional<Duration> timeout,
    Optional<Server> db,
    Optional<List<Server>> ups,
    Optional<Map<String, Server>> zones,
    Optional<List<Integer>> ports,
    Optional<Map<String, Integer>> limits,
    Optional<Map<String, List<String>>> routes,
    Optional<Map<String, Map<String, Integer>>> groups,
    Optional<Object> extra) {
  record Server(String host, Optional<Integer> maxConns, Optional<Tls> tls) {}

  record Tls(Optional<String> caFile) {}
}
