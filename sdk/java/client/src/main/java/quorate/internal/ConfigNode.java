package quorate.internal;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import quorate.ConfigException;

/**
 * Everything that a release contains for one field. A dotted key is equivalent to a nested object.
 *
 * @param name the field's name, for use in error messages
 */
record ConfigNode(String name, List<Entry> entries) {
  private static final Object HIDDEN = new Object();
  private static final Pattern PUNCTUATION = Pattern.compile("[^\\p{L}\\p{N}]");
  private static final Pattern BRACKETED_SEGMENT =
      Pattern.compile("\\[([^\\]]+)\\](?:\\.|(?=\\[)|\\z)");
  private static final Pattern PLAIN_SEGMENT = Pattern.compile("(\\[?[^.\\[]*)\\.?");

  /** One way to divide an entry into a map key or field name, and a remainder. */
  private record Reading(String key, Entry rest) {}

  /** The readings of one member in a map of records, and the first key that a field follows. */
  private record Choice(List<Reading> readings, Optional<String> keyBeforeField) {}

  /** A record's normalized field names, and the length of the longest one. */
  private record Wanted(Set<String> names, int longest) {
    static Wanted of(List<String> fields) {
      Set<String> names = fields.stream().map(ConfigNode::normalize).collect(Collectors.toSet());
      return new Wanted(names, names.stream().mapToInt(String::length).max().orElse(0));
    }

    boolean isFilledBy(Entry entry) {
      return entry.names(longest).stream().map(Reading::key).anyMatch(names::contains);
    }
  }

  /**
   * One item's contribution to a field. {@code path} is the rest of the dotted key, and is empty if
   * this is the field's own value.
   */
  record Entry(String item, String path, Object value) {
    /** Returns the next segment of the key or, if there is none, the value's properties. */
    Map<String, Entry> children() {
      Map<String, Entry> children = new LinkedHashMap<>();
      if (!path.isEmpty()) {
        Reading first = split();
        children.put(first.key, first.rest);
      } else if (value instanceof Map<?, ?> members) {
        members.forEach((key, member) -> children.put(key.toString(), new Entry(item, "", member)));
      }
      return children;
    }

    /** Returns the entry's map members, each with its readings from shortest key to longest. */
    private Stream<List<Reading>> readings() {
      if (path.isEmpty() || BRACKETED_SEGMENT.matcher(path).lookingAt()) {
        return children().entrySet().stream()
            .map(child -> List.of(new Reading(child.getKey(), child.getValue())));
      }
      List<Reading> readings = new ArrayList<>(List.of(split()));
      Entry rest = readings.get(0).rest;
      while (!rest.path.isEmpty()) {
        rest = rest.split().rest;
        String key = path.substring(0, path.length() - rest.path.length());
        boolean endsInSeparator = !rest.path.isEmpty() && key.endsWith(".");
        readings.add(new Reading(endsInSeparator ? key.substring(0, key.length() - 1) : key, rest));
      }
      return Stream.of(readings);
    }

    private Reading split() {
      Matcher segment = BRACKETED_SEGMENT.matcher(path);
      if (!segment.lookingAt()) {
        segment.usePattern(PLAIN_SEGMENT).lookingAt();
      }
      return new Reading(segment.group(1), new Entry(item, path.substring(segment.end()), value));
    }

    /**
     * Returns each normalized field name that the entry could fill, along with the remainder. A
     * name can span several levels, so "pool.size" has both "pool" and "poolsize". The search stops
     * once a name has {@code longest} characters.
     */
    private List<Reading> names(int longest) {
      List<Reading> names = new ArrayList<>();
      addNames(names, "", longest);
      return names;
    }

    private void addNames(List<Reading> names, String prefix, int longest) {
      if (prefix.length() >= longest) {
        return;
      }
      if (path.isEmpty()) {
        children()
            .forEach(
                (key, child) -> new Entry(item, key, child.value).addNames(names, prefix, longest));
        return;
      }
      Reading first = split();
      String name = prefix + normalize(first.key);
      if (!name.equals(prefix)) {
        names.add(new Reading(name, first.rest));
        first.rest.addNames(names, name, longest);
      }
    }

    boolean isLeaf() {
      return path.isEmpty() && !(value instanceof Map);
    }
  }

  static ConfigNode root(String name, Release release) {
    List<Entry> entries = new ArrayList<>();
    release.values().forEach((key, value) -> entries.add(new Entry(key, key, value)));
    release.hiddenSecrets().forEach(key -> entries.add(new Entry(key, key, HIDDEN)));
    return new ConfigNode(name, entries);
  }

  static String normalize(String name) {
    return PUNCTUATION.matcher(name).replaceAll("").toLowerCase(Locale.ROOT);
  }

  boolean isObject() {
    return !entries.isEmpty() && entries.stream().noneMatch(Entry::isLeaf);
  }

  /** Returns the value of a node that isn't an object, or null if it has none. */
  Object leafValue() {
    if (entries.isEmpty()) {
      return null;
    }
    if (entries.size() > 1) {
      throw invalid("matches multiple items: " + entries.stream().map(Entry::item).toList());
    }
    Entry entry = entries.get(0);
    if (entry.value == HIDDEN) {
      throw invalid(
          "uses the secret "
              + entry.item
              + "; reading it requires the secrets option and a reachable member (secrets are never"
              + " cached)");
    }
    return entry.value;
  }

  ConfigNode element(Object value) {
    return new ConfigNode(name + "[]", List.of(new Entry(entries.get(0).item, "", value)));
  }

  /** Returns the members of a map of maps, whose keys are single segments. */
  Map<String, ConfigNode> members() {
    return group(readings().map(List::getFirst));
  }

  /** Returns the members of a map of scalars, whose keys are the whole paths. */
  Map<String, ConfigNode> flatMembers() {
    return group(readings().map(List::getLast));
  }

  /** Returns the members of a map of records, whose keys end just before a field. */
  Map<String, ConfigNode> recordMembers(List<String> fields) {
    Wanted wanted = Wanted.of(fields);
    List<Choice> choices =
        readings().map(each -> new Choice(each, keyBeforeField(each, wanted))).toList();
    Set<String> keys =
        choices.stream().flatMap(each -> each.keyBeforeField.stream()).collect(Collectors.toSet());
    return group(choices.stream().map(each -> choose(each, keys)));
  }

  /** Returns a node for each of the fields, using one pass over the entries. */
  List<ConfigNode> fields(List<String> fields) {
    int longest = Wanted.of(fields).longest;
    Map<String, List<Entry>> found = new HashMap<>();
    Map<String, Entry> hidden = new HashMap<>();
    for (Entry entry : entries) {
      for (Reading each : entry.names(longest)) {
        found.computeIfAbsent(each.key, key -> new ArrayList<>()).add(each.rest);
        if (each.rest.value == HIDDEN && each.rest.path.isEmpty()) {
          hidden.put(each.key, each.rest);
        }
      }
    }
    return fields.stream().map(field -> field(field, found, hidden)).toList();
  }

  private ConfigNode field(String field, Map<String, List<Entry>> all, Map<String, Entry> hidden) {
    String wanted = normalize(field);
    List<Entry> found = all.getOrDefault(wanted, List.of());
    // We can't see inside a hidden secret, so "pool" may contain "poolSize".
    for (int end = 1; found.isEmpty() && end < wanted.length(); end++) {
      found = Stream.ofNullable(hidden.get(wanted.substring(0, end))).toList();
    }
    // If a release has both log=true and log.level, the field "log" only takes the first. The
    // second is meant for another field, such as "logLevel".
    if (found.stream().anyMatch(entry -> entry.isLeaf() && entry.value != null)) {
      found = found.stream().filter(entry -> entry.path.isEmpty()).toList();
    }
    return new ConfigNode(name + "." + field, found);
  }

  ConfigException invalid(String reason) {
    return new ConfigException(name + " " + reason, null);
  }

  ConfigException expected(String form) {
    String items = entries.stream().map(Entry::item).collect(Collectors.joining(", "));
    return invalid("must be " + form + " (item " + items + ")");
  }

  private Stream<List<Reading>> readings() {
    return entries.stream().flatMap(Entry::readings);
  }

  private static Optional<String> keyBeforeField(List<Reading> readings, Wanted wanted) {
    return readings.stream()
        .filter(reading -> wanted.isFilledBy(reading.rest))
        .map(Reading::key)
        .findFirst();
  }

  private Reading choose(Choice choice, Set<String> keys) {
    List<Reading> readings = choice.readings;
    for (Reading reading : readings) {
      if (!keys.contains(reading.key)) {
        continue;
      }
      if (choice.keyBeforeField.orElse(reading.key).equals(reading.key)) {
        return reading;
      }
      throw invalid(
          "has two map entries that "
              + reading.rest.item
              + " could belong to; put its map key in brackets, as in hosts[example.com].port");
    }
    // The item sets no field. Unless it's an object, it ends in an unknown one.
    boolean endsInField = readings.size() > 1 && !(readings.get(0).rest.value instanceof Map);
    return readings.get(readings.size() - (endsInField ? 2 : 1));
  }

  private Map<String, ConfigNode> group(Stream<Reading> readings) {
    Map<String, ConfigNode> members = new LinkedHashMap<>();
    for (Reading reading : readings.toList()) {
      members.putIfAbsent(reading.key, new ConfigNode(name + "[]", new ArrayList<>()));
      members.get(reading.key).entries.add(reading.rest);
    }
    return members;
  }
}
