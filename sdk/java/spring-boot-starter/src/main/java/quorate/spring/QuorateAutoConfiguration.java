package quorate.spring;

import java.util.List;
import java.util.Objects;
import org.springframework.boot.actuate.endpoint.SanitizingFunction;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.cloud.context.scope.refresh.RefreshScope;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.util.Assert;
import quorate.Quorate;

/**
 * Configures a {@link Quorate} bean, a drain on shutdown, a health indicator, and bean refreshing.
 */
@AutoConfiguration
@EnableConfigurationProperties(QuorateProperties.class)
public final class QuorateAutoConfiguration {
  /**
   * Fails if an unsupported property is set. Otherwise, Spring would silently ignore the property,
   * and the application wouldn't get the faster handoff that the property is supposed to provide.
   */
  QuorateAutoConfiguration(Environment environment) {
    Assert.state(
        !environment.containsProperty("quorate.disconnect-grace"),
        "quorate.disconnect-grace is not supported; remove it, and set quorate.session-dir or"
            + " lower quorate.ttl if you need locks released sooner after a crash");
  }

  @Bean
  @ConditionalOnMissingBean
  Quorate quorate(QuorateProperties properties) {
    return properties.toBuilder().build();
  }

  @Bean
  QuorateLifecycle quorateLifecycle(List<Quorate> clients, QuorateProperties properties) {
    return new QuorateLifecycle(
        clients, Objects.requireNonNullElse(properties.drain(), Quorate.DEFAULT_DRAIN));
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(RefreshScope.class)
  static class RefreshConfiguration {
    @Bean
    QuorateRefresher quorateRefresher(ApplicationContext context) {
      return new QuorateRefresher(context);
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(SanitizingFunction.class)
  static class ActuatorConfiguration {
    /** Keeps the {@code env} endpoint from failing on a secret that wasn't fetched. */
    @Bean
    SanitizingFunction quorateHiddenSecretSanitizer() {
      return data -> data.getValue() instanceof HiddenSecret ? data.withSanitizedValue() : data;
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(HealthIndicator.class)
  static class HealthConfiguration {
    @Bean
    @ConditionalOnEnabledHealthIndicator("quorate")
    @ConditionalOnMissingBean(name = "quorateHealthIndicator")
    QuorateHealthIndicator quorateHealthIndicator(List<Quorate> clients) {
      return new QuorateHealthIndicator(clients);
    }
  }
}
