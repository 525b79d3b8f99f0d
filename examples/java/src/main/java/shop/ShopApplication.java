package shop;

import java.time.Duration;
import java.util.Map;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.DependsOn;
import quorate.Handler;
import quorate.Message;
import quorate.Quorate;
import quorate.Settings;
import quorate.WorkOptions;
import quorate.Worker;

/** The shop's background work. The starter provides the client, and drains it on SIGTERM. */
@SpringBootApplication(proxyBeanMethods = false)
public class ShopApplication {
  public static void main(String[] args) {
    SpringApplication.run(ShopApplication.class, args);
  }

  @Bean
  Settings<Shop> settings(Quorate quorate) {
    return quorate.config("shop/prod", Shop.class);
  }

  @Bean
  @DependsOn("settings")
  Worker reporter(Quorate quorate, @Value("${server.port}") int port) {
    return quorate
        .election("reporter")
        .run(
            "127.0.0.1:" + port,
            term -> {
              Events.print("lead-began", Map.of("token", term.token()));
              while (!term.awaitEnd(Duration.ofMinutes(1))) {
                Events.print("report", Map.of("token", term.token()));
              }
              Events.print("lead-ended", Map.of("token", term.token()));
            });
  }

  @Bean
  Worker orders(Quorate quorate, Settings<Shop> settings) {
    Handler<Message> ship =
        order -> {
          Thread.sleep(settings.values().workMillis());
          Events.print("order", Map.of("order", order.text(), "attempt", order.attempt()));
        };
    return quorate
        .queue("orders")
        .work(ship, WorkOptions.DEFAULT.withWorkers(4).withMaxAttempts(5));
  }
}
