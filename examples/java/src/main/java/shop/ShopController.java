package shop;

import java.time.Duration;
import java.util.Map;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import quorate.Held;
import quorate.LockHeldException;
import quorate.Quorate;
import quorate.Settings;

/** The shop's HTTP API. */
@RestController
class ShopController {
  private final Quorate quorate;
  private final Settings<Shop> settings;

  ShopController(Quorate quorate, Settings<Shop> settings) {
    this.quorate = quorate;
    this.settings = settings;
  }

  @GetMapping("/health")
  void health() {}

  @GetMapping("/greeting")
  Map<String, String> greeting() {
    return Map.of("greeting", settings.values().greeting());
  }

  @PostMapping("/restock")
  Map<String, Long> restock() throws InterruptedException {
    try (Held held = quorate.lock("stock", Duration.ofSeconds(10))) {
      Map<String, Long> token = Map.of("token", held.token());
      Events.print("restock-began", token);
      Thread.sleep(settings.values().workMillis());
      Events.print("restock-ended", token);
      return token;
    }
  }

  @PostMapping("/orders")
  @ResponseStatus(HttpStatus.ACCEPTED)
  void order(@RequestBody String order) {
    quorate.queue("orders").send(order);
  }

  @ExceptionHandler
  @ResponseStatus(HttpStatus.CONFLICT)
  Map<String, String> busy(LockHeldException error) {
    return Map.of("holder", error.holder());
  }
}
