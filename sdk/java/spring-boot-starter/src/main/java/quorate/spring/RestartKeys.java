package quorate.spring;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.boot.context.properties.ConfigurationPropertiesBean;
import org.springframework.boot.context.properties.bind.BindMethod;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.logging.LoggerGroups;
import org.springframework.cloud.context.properties.ConfigurationPropertiesRebinder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.core.env.PropertySource;
import org.springframework.core.env.PropertySourcesPropertyResolver;

/**
 * Identifies the keys that are only read at startup. These are Spring's own keys, plus the keys of
 * any configuration properties bean that Spring never rebinds. A running service can't prove that a
 * new value works for any of them.
 *
 * <p>Some other keys are <i>captured</i>, for example by {@code @Value} in a singleton. They need a
 * restart too, but we still update them in the environment, where other beans may be reading them.
 */
final class RestartKeys {
  private static final String REBINDER = "configurationPropertiesRebinder";
  private static final String LOGGING_REBINDER = "loggingRebinder";
  private static final List<ConfigurationPropertyName> LOGGERS =
      List.of(parse("logging.level"), parse("logging.group"));

  private final ConfigurableApplicationContext context;
  private final List<ConfigurationPropertyName> prefixes;
  private final Set<ConfigurationPropertyName> captured;
  private final List<String> live;

  RestartKeys(ConfigurableApplicationContext context, List<String> live) {
    this.context = context;
    Stream<String> ofBeans =
        ConfigurationPropertiesBean.getAll(context).values().stream()
            .filter(bean -> !follows(bean))
            .map(bean -> bean.getAnnotation().prefix());
    Stream<String> ofSpring = Stream.of("spring", "server", "management.server", "logging");
    prefixes = Stream.concat(ofSpring, ofBeans).map(RestartKeys::parse).toList();
    captured =
        Stream.concat(Placeholders.ofSingletons(context.getBeanFactory()), groupLevels())
            .map(RestartKeys::parse)
            .collect(Collectors.toSet());
    this.live = live;
  }

  /** Returns whether the key must keep its old value in the environment until a restart. */
  boolean contains(String key) {
    ConfigurationPropertyName name = parse(key);
    return matches(prefixes, name) && !matches(LOGGERS, name) && !isListed(live, key);
  }

  /** Returns whether the key equals or starts with one of the entries. */
  static boolean isListed(List<String> entries, String key) {
    return matches(entries.stream().map(RestartKeys::parse).toList(), parse(key));
  }

  /**
   * Returns the values these keys would have if the service started with the given release. We
   * include the other property sources because a local file may refer to an item, as in {@code
   * server.port=${port}}.
   */
  Map<String, String> valuesWith(PropertySource<?> release) {
    var sources = new MutablePropertySources();
    Set<String> keys = new HashSet<>();
    for (PropertySource<?> present : context.getEnvironment().getPropertySources()) {
      PropertySource<?> source = present.getName().equals(release.getName()) ? release : present;
      // This excludes the random value source, which returns something different each time.
      if (source instanceof EnumerablePropertySource<?> enumerable) {
        sources.addLast(enumerable);
        Stream.of(enumerable.getPropertyNames()).filter(this::needsRestart).forEach(keys::add);
      }
    }
    var resolver = new PropertySourcesPropertyResolver(sources);
    resolver.setIgnoreUnresolvableNestedPlaceholders(true);
    Map<String, String> values = new HashMap<>();
    keys.forEach(
        key -> values.put(key, HiddenSecret.comparable(resolver.getProperty(key, Object.class))));
    return values;
  }

  private boolean needsRestart(String key) {
    ConfigurationPropertyName name = parse(key);
    boolean isCaptured =
        captured.contains(name)
            || parse("logging.group").isAncestorOf(name)
            || matches(LOGGERS, name) && !context.containsBean(LOGGING_REBINDER);
    return contains(key) || isCaptured && !isListed(live, key);
  }

  /** Spring Cloud updates the levels of individual loggers, but nothing updates a group. */
  private Stream<String> groupLevels() {
    return context.getBeanProvider(LoggerGroups.class).stream()
        .flatMap(groups -> StreamSupport.stream(groups.spliterator(), false))
        .map(group -> "logging.level." + group.getName());
  }

  private boolean follows(ConfigurationPropertiesBean bean) {
    boolean isRecreated =
        !context.isSingleton(bean.getName())
            || context.containsBean(ScopedProxyUtils.getTargetBeanName(bean.getName()));
    return isRecreated || context.containsBean(REBINDER) && Cloud.rebinds(context, bean);
  }

  /** Parses a key so that it compares the way Spring binds it, ignoring case and dashes. */
  private static ConfigurationPropertyName parse(String key) {
    return ConfigurationPropertyName.adapt(key, '.');
  }

  private static boolean matches(
      List<ConfigurationPropertyName> prefixes, ConfigurationPropertyName key) {
    return prefixes.stream().anyMatch(prefix -> prefix.equals(key) || prefix.isAncestorOf(key));
  }

  /** This is a separate class so that the JVM only loads it if Spring Cloud Context is present. */
  private static final class Cloud {
    static boolean rebinds(
        ConfigurableApplicationContext context, ConfigurationPropertiesBean bean) {
      // By default, this contains the Hikari pool.
      Set<String> skipped =
          context.getBean(REBINDER, ConfigurationPropertiesRebinder.class).getNeverRefreshable();
      return bean.asBindTarget().getBindMethod() != BindMethod.VALUE_OBJECT
          && !skipped.contains(bean.getName())
          && !skipped.contains(AopUtils.getTargetClass(bean.getInstance()).getName());
    }
  }
}
