package quorate.spring;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.springframework.boot.SpringApplicationRunListener;
import org.springframework.boot.availability.AvailabilityChangeEvent;
import org.springframework.boot.availability.ReadinessState;
import org.springframework.boot.bootstrap.BootstrapRegistry.InstanceSupplier;
import org.springframework.boot.bootstrap.ConfigurableBootstrapContext;
import org.springframework.boot.health.actuate.endpoint.CompositeHealthDescriptor;
import org.springframework.boot.health.actuate.endpoint.HealthDescriptor;
import org.springframework.boot.health.actuate.endpoint.HealthEndpoint;
import org.springframework.boot.health.contributor.Status;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.PropertySource;
import quorate.internal.RedactedException;

/** Ties the imports to the application's lifecycle, so that rollouts can observe it. */
final class QuorateImports implements SpringApplicationRunListener {
  private final Map<QuorateConfigData.Source, QuorateImport> imports = new ConcurrentHashMap<>();
  private final Object refreshLock = new Object();
  private volatile ConfigurableApplicationContext context;
  private volatile boolean isReady;

  /**
   * Starts watching a configuration, unless we're already watching it. That happens when an
   * Actuator refresh reloads the configuration.
   */
  MapPropertySource follow(QuorateConfigData.Source source) {
    return imports
        .computeIfAbsent(source, it -> new QuorateImport(it, this::checkHealth, refreshLock))
        .load(this::isInUse);
  }

  @Override
  public void starting(ConfigurableBootstrapContext bootstrap) {
    bootstrap.register(QuorateImports.class, InstanceSupplier.of(this));
  }

  @Override
  public void contextPrepared(ConfigurableApplicationContext prepared) {
    context = prepared;
    prepared.addApplicationListener(this::onEvent);
  }

  @Override
  public void started(ConfigurableApplicationContext started, Duration timeTaken) {
    imports.values().forEach(each -> each.onStarted(started));
  }

  /** Reports the failure for every import, since we can't tell which release caused it. */
  @Override
  public void failed(ConfigurableApplicationContext failed, Throwable error) {
    imports.values().forEach(each -> each.reportFailure(error));
    close();
  }

  private boolean isInUse(PropertySource<?> source) {
    return context != null
        && context.getEnvironment().getPropertySources().get(source.getName()) == source;
  }

  private void close() {
    imports.values().forEach(QuorateImport::close);
  }

  private void onEvent(ApplicationEvent event) {
    if (event instanceof AvailabilityChangeEvent<?> change
        && change.getState() instanceof ReadinessState state) {
      isReady = state == ReadinessState.ACCEPTING_TRAFFIC;
    } else if (event instanceof ContextClosedEvent && event.getSource() == context) {
      // Close before the graceful shutdown starts, because the service isn't ready while it's
      // shutting down.
      close();
    }
  }

  private void checkHealth() {
    if (!isReady) {
      throw new RedactedException("the application is not ready", null);
    }
    if (context.containsBean("healthEndpoint")) {
      Actuator.checkReadiness(context);
    }
  }

  /** This is a separate class so that the JVM only loads it if Actuator is present. */
  private static final class Actuator {
    /**
     * Checks the readiness group. We don't use the overall health because it would also fail during
     * a Quorate outage, which isn't the release's fault.
     */
    static void checkReadiness(ConfigurableApplicationContext context) {
      HealthDescriptor group = context.getBean(HealthEndpoint.class).healthForPath("readiness");
      Status status = group == null ? Status.UNKNOWN : group.getStatus();
      if (isFailure(status)) {
        throw new RedactedException(
            "the readiness health group is " + status + causes(group), null);
      }
    }

    /** Lists the failing indicators by name only, since their details may contain a secret. */
    private static String causes(HealthDescriptor group) {
      if (!(group instanceof CompositeHealthDescriptor composite)
          || composite.getComponents() == null) {
        return "";
      }
      return composite.getComponents().entrySet().stream()
          .filter(indicator -> isFailure(indicator.getValue().getStatus()))
          .map(Map.Entry::getKey)
          .collect(Collectors.joining(", ", "; failing indicators: ", ""));
    }

    private static boolean isFailure(Status status) {
      return status.equals(Status.DOWN) || status.equals(Status.OUT_OF_SERVICE);
    }
  }
}
