package quorate.internal;

import java.util.concurrent.CompletionStage;
import quorate.Message;

/** What a handler gets of a delivery. The client never locks it, so the handler may. */
record DefaultMessage(Hold hold, String id, byte[] value, int attempt, long token)
    implements Message {
  @Override
  public void check() {
    hold.check();
  }

  @Override
  public CompletionStage<String> lost() {
    return hold.lost();
  }
}
