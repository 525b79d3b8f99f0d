package quorate.spring;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.boot.context.properties.ConfigurationPropertiesBean;
import org.springframework.boot.context.properties.bind.BindMethod;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.cloud.context.properties.ConfigurationPropertiesRebinder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.core.env.PropertySource;
import org.springframework.core.env.PropertySourcesPropertyResolver;

/**
 * The keys that only a start reads: Spring's own, and those of properties beans that nothing
 * rebinds. A running service cannot show that a new value for one of them works.
 */
final class RestartKeys {
  private static final String REBINDER = "configurationPropertiesRebinder";

  private final ConfigurableApplicationContext context;
  private final List<ConfigurationPropertyName> prefixes;
  private final List<ConfigurationPropertyName> livePrefixes;

  RestartKeys(ConfigurableApplicationContext context, List<String> live) {
    this.context = context;
    Stream<String> ofBeans =
        ConfigurationPropertiesBean.getAll(context).values().stream()
            .filter(bean -> !follows(bean))
            .map(bean -> bean.getAnnotation().prefix());
    Stream<String> ofSpring = Stream.of("spring", "server", "management.server", "logging");
    prefixes = Stream.concat(ofSpring, ofBeans).map(RestartKeys::parse).toList();
    Stream<String> levels = Stream.of("logging.level", "logging.group");
    livePrefixes = Stream.concat(levels, live.stream()).map(RestartKeys::parse).toList();
  }

  boolean contains(String key) {
    return matches(prefixes, parse(key)) && !matches(livePrefixes, parse(key));
  }

  /**
   * Returns the values that a start with a release would give these keys. It includes other
   * sources, because a local file can refer to an item, as in {@code server.port=${port}}.
   */
  Map<String, String> valuesWith(PropertySource<?> release) {
    var sources = new MutablePropertySources();
    Set<String> keys = new HashSet<>();
    for (PropertySource<?> present : context.getEnvironment().getPropertySources()) {
      PropertySource<?> source = present.getName().equals(release.getName()) ? release : present;
      // This omits the source of random values, which would differ each time.
      if (source instanceof EnumerablePropertySource<?> enumerable) {
        sources.addLast(enumerable);
        Stream.of(enumerable.getPropertyNames()).filter(this::contains).forEach(keys::add);
      }
    }
    var resolver = new PropertySourcesPropertyResolver(sources);
    resolver.setIgnoreUnresolvableNestedPlaceholders(true);
    Map<String, String> values = new HashMap<>();
    keys.forEach(key -> values.put(key, String.valueOf(resolver.getProperty(key, Object.class))));
    return values;
  }

  private boolean follows(ConfigurationPropertiesBean bean) {
    boolean isRecreated =
        !context.isSingleton(bean.getName())
            || context.containsBean(ScopedProxyUtils.getTargetBeanName(bean.getName()));
    return isRecreated || context.containsBean(REBINDER) && Cloud.rebinds(context, bean);
  }

  /** Such names compare as Spring binds them, ignoring case and dashes. */
  private static ConfigurationPropertyName parse(String key) {
    return ConfigurationPropertyName.adapt(key, '.');
  }

  private static boolean matches(
      List<ConfigurationPropertyName> prefixes, ConfigurationPropertyName key) {
    return prefixes.stream().anyMatch(prefix -> prefix.equals(key) || prefix.isAncestorOf(key));
  }

  /** A class of its own, which the JVM loads only if Spring Cloud Context is there. */
  private static final class Cloud {
    static boolean rebinds(
        ConfigurableApplicationContext context, ConfigurationPropertiesBean bean) {
      // By default, this has Hikari's connection pool.
      Set<String> skipped =
          context.getBean(REBINDER, ConfigurationPropertiesRebinder.class).getNeverRefreshable();
      return bean.asBindTarget().getBindMethod() != BindMethod.VALUE_OBJECT
          && !skipped.contains(bean.getName())
          && !skipped.contains(AopUtils.getTargetClass(bean.getInstance()).getName());
    }
  }
}
