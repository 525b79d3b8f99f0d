package quorate.guides;

import java.util.Map;
import quorate.ConfigOptions;
import quorate.Quorate;

/** A service that follows its configuration. */
final class Follower {
  record Shop(int poolSize) {}

  public static void main(String[] args) throws InterruptedException {
    Quorate quorate = Quorate.builder().name(System.getenv("INSTANCE")).build();
    Runtime.getRuntime().addShutdownHook(new Thread(quorate::close));
    var options = ConfigOptions.DEFAULT.withClientLabels(Map.of("tier", System.getenv("TIER")));
    var settings = quorate.config("shop/prod", Shop.class, shop -> {}, options);
    try {
      while (true) {
        Thread.sleep(1000);
        int jobs = 1000 / settings.values().poolSize();
        System.out.println("release " + settings.version() + ": " + jobs + " jobs for each worker");
      }
    } catch (RuntimeException e) {
      settings.reportFailure(e); // The hook also runs after a crash.
      throw e;
    }
  }
}
