package quorate.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

/** Tests the exact number of takes, which the shared scenarios can only bound. */
class TakeLimitTest {
  private final TakeLimit limit = new TakeLimit(100);

  private void receive(int messages) {
    for (int i = 0; i < messages; i++) {
      limit.beginWaiting();
      limit.endWaiting(true);
      limit.freeHandler();
    }
  }

  private int beginExtras() {
    int count = 0;
    while (limit.tryBeginExtra()) {
      count++;
    }
    return count;
  }

  @Test
  void eachMessageAllowsOneMoreTake() {
    receive(2);
    assertEquals(0, beginExtras(), "the take that waits goes first");
    limit.beginWaiting();
    assertEquals(2, beginExtras());
    limit.endExtra(true);
    assertEquals(2, beginExtras());
  }

  @Test
  void atMost32TakesAreInFlight() {
    receive(50);
    limit.beginWaiting();
    assertEquals(31, beginExtras());
  }

  @Test
  void emptyTakeLeavesOnlyTheTakeThatWaits() {
    receive(2);
    limit.beginWaiting();
    assertEquals(2, beginExtras());
    limit.endExtra(false);
    limit.endExtra(false);
    assertEquals(0, beginExtras());
  }
}
