package quorate.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import quorate.Group.Member;

/**
 * Turns a group's events into member lists. It outlives each connection, because a resumed stream
 * doesn't repeat the list.
 */
final class GroupDecoder implements Function<List<Json>, List<List<Member>>> {
  private record Id(String session, long createRevision) {
    Id(Json member) {
      this(member.text("session"), member.number("create_revision"));
    }
  }

  private final Map<Id, Member> members = new LinkedHashMap<>();

  static Member memberOf(Json member) {
    return new Member(new String(member.value(), UTF_8), member.text("name"));
  }

  @Override
  public List<List<Member>> apply(List<Json> parts) {
    Json event = parts.getLast();
    Json data = event.object("data");
    switch (event.text("event")) {
      case "members" -> {
        members.clear();
        data.objects("members").forEach(this::add);
      }
      case "joined" -> add(data);
      case "left" -> members.remove(new Id(data));
      default -> {
        return List.of();
      }
    }
    return List.of(members.values().stream().toList());
  }

  private void add(Json member) {
    members.put(new Id(member), memberOf(member));
  }
}
