package quorate.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.LongStream;
import org.junit.jupiter.api.Test;

/** Tests the reconnect window and the first attempt's timeout with an injected clock. */
class ReconnectsTest {
  private final AtomicLong now = new AtomicLong();
  private final Reconnects reconnects = new Reconnects(now::get);

  @Test
  void reconnectWindowScalesWithExcessSetupTime() {
    assertEquals(1000, reconnects.windowMs());
    reconnects.onClosedHandshake(200);
    assertEquals(4000, reconnects.windowMs());
    long[][] windowsBySetup = {{600, 1000}, {900, 6000}, {5000, 20_000}, {620, 1000}};
    for (long[] step : windowsBySetup) {
      reconnects.onSetup(step[0]);
      assertEquals(step[1], reconnects.windowMs(), "after " + step[0] + " ms");
    }
    reconnects.onClosedHandshake(1000);
    now.set(29_000);
    assertEquals(8000, reconnects.windowMs());
    now.set(31_000);
    assertEquals(1000, reconnects.windowMs());
  }

  @Test
  void firstTimeoutAdaptsToLatestResponseTime() {
    assertEquals(3000, reconnects.firstTimeoutMs());
    now.set(100_000);
    long[][] timeoutsByResponse = {{9000, 20_000}, {100, 3000}, {2000, 8000}};
    for (long[] step : timeoutsByResponse) {
      reconnects.onResponse(step[0]);
      assertEquals(step[1], reconnects.firstTimeoutMs(), "after " + step[0] + " ms");
    }
    now.set(129_000);
    assertEquals(8000, reconnects.firstTimeoutMs());
    now.set(131_000);
    assertEquals(3000, reconnects.firstTimeoutMs());
  }

  @Test
  void streamExtendsReconnectDelayOnlyIfWindowDoubles() {
    assertEquals(1, drawsWithSetupOf(90));
    assertEquals(2, drawsWithSetupOf(180));
  }

  @Test
  void retryIsDelayedOnlyUnderOverload() {
    Call unlimited = Call.until(new Signal());
    assertEquals(0, longestDelayMs(unlimited));
    reconnects.onClosedHandshake(1000);
    assertEquals(19, Math.min(19, longestDelayMs(unlimited) / 1000));
    assertEquals(0, longestDelayMs(Call.within(1900, new Signal())) / 1000);
  }

  private int drawsWithSetupOf(long setupMs) {
    List<Long> sleeps = new ArrayList<>();
    reconnects.spread(millis -> {
      sleeps.add(millis);
      reconnects.onClosedHandshake(setupMs);
    });
    return sleeps.size();
  }

  private long longestDelayMs(Call call) {
    return LongStream.range(0, 1000).map(i -> reconnects.retryDelayMs(call)).max().orElseThrow();
  }
}
