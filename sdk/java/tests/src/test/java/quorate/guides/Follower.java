package quorate.guides;

import quorate.Quorate;

/** A service that follows its configuration. */
final class Follower {
  record Shop(int poolSize) {}

  public static void main(String[] args) throws InterruptedException {
    Quorate quorate = Quorate.builder().name(System.getenv("INSTANCE")).build();
    Runtime.getRuntime().addShutdownHook(new Thread(quorate::close));
    var settings = quorate.config("shop/prod", Shop.class);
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
