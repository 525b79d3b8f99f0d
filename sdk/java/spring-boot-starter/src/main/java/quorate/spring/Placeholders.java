package quorate.spring;

import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Executable;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.util.ReflectionUtils;

/** Finds the keys that {@code @Value} annotations refer to. */
final class Placeholders {
  private static final Pattern PLACEHOLDER = Pattern.compile("\\$\\{([^:}]+)");

  private Placeholders() {}

  /** Returns the keys in an annotation, which may be null. */
  static Stream<String> keysOf(Value annotation) {
    return Stream.ofNullable(annotation)
        .flatMap(it -> PLACEHOLDER.matcher(it.value()).results())
        .map(placeholder -> placeholder.group(1));
  }

  /** Returns the keys that were injected into beans that Spring never recreates. */
  static Stream<String> ofSingletons(ConfigurableListableBeanFactory beans) {
    return Stream.of(beans.getBeanDefinitionNames())
        .filter(beans::containsSingleton)
        .filter(name -> !beans.containsBean(ScopedProxyUtils.getTargetBeanName(name)))
        .flatMap(name -> injectionPoints(beans, name))
        .flatMap(point -> keysOf(point.getAnnotation(Value.class)));
  }

  private static Stream<AnnotatedElement> injectionPoints(
      ConfigurableListableBeanFactory beans, String name) {
    Class<?> type = AopUtils.getTargetClass(beans.getSingleton(name));
    List<AnnotatedElement> points = new ArrayList<>();
    List<Executable> calls = new ArrayList<>();
    if (beans.getMergedBeanDefinition(name) instanceof RootBeanDefinition definition
        && definition.getResolvedFactoryMethod() != null) {
      calls.add(definition.getResolvedFactoryMethod());
    } else {
      calls.addAll(List.of(type.getDeclaredConstructors()));
    }
    ReflectionUtils.doWithFields(type, points::add);
    ReflectionUtils.doWithMethods(
        type,
        calls::add,
        method ->
            method.isAnnotationPresent(Value.class) || method.isAnnotationPresent(Autowired.class));
    points.addAll(calls);
    calls.forEach(call -> points.addAll(List.of(call.getParameters())));
    return points.stream();
  }
}
