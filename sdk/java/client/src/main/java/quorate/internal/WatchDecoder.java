package quorate.internal;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Function;
import quorate.KeyValueStore.Change;
import quorate.KeyValueStore.Entry;

/**
 * Turns watch events into changes. It remembers which keys exist so that it can detect deletions
 * after a reset.
 */
final class WatchDecoder implements Function<List<Json>, List<Change>> {
  private final Set<String> keys = new HashSet<>();

  @Override
  public List<Change> apply(List<Json> parts) {
    Json last = parts.getLast();
    boolean isReset = last.text("event").equals("reset");
    Set<String> vanished = isReset ? new TreeSet<>(keys) : new TreeSet<>();
    List<Change> changes = new ArrayList<>();
    for (Json part : parts) {
      Json data = part.object("data");
      data.objects("items").forEach(item -> changes.add(written(item)));
      for (Json item : data.objects("changes")) {
        boolean isDeletion = item.text("type").equals("delete");
        changes.add(isDeletion ? deleted(DefaultKeyValueStore.keyOf(item), data) : written(item));
      }
    }
    changes.forEach(change -> vanished.remove(change.key()));
    vanished.forEach(key -> changes.add(deleted(key, last.object("data"))));
    return changes;
  }

  private Change written(Json item) {
    Entry entry = DefaultKeyValueStore.entryOf(item);
    keys.add(entry.key());
    return new Change(entry.key(), Optional.of(entry.value()), entry.revision());
  }

  private Change deleted(String key, Json data) {
    keys.remove(key);
    return new Change(key, Optional.empty(), data.number("revision"));
  }
}
