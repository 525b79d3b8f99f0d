package quorate.spring;

import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import org.springframework.beans.factory.UnsatisfiedDependencyException;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.context.properties.bind.BindException;
import quorate.internal.RedactedException;

/**
 * Describes an error using only property and class names. Spring's messages include resolved
 * values, so a release with a placeholder could otherwise leak the service's environment through a
 * report.
 */
final class Failures {
  /** Limits the search through causes, since they can form a cycle. */
  private static final int CAUSES_MAX = 32;

  private Failures() {}

  /**
   * Returns a redacted version of the error. If the error doesn't name any property, we list the
   * changed keys instead.
   */
  static RedactedException redact(Throwable error, Collection<String> changedKeys) {
    if (error instanceof RedactedException redacted) {
      return redacted;
    }
    List<Throwable> causes =
        Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX).toList();
    List<String> named = causes.stream().flatMap(Failures::propertiesOf).distinct().toList();
    String keys = String.join(", ", named.isEmpty() ? changedKeys : named);
    String type = causes.getLast().getClass().getName();
    return new RedactedException(keys.isEmpty() ? type : type + " for " + keys, error);
  }

  private static Stream<String> propertiesOf(Throwable error) {
    if (error instanceof BindException binding) {
      return Stream.of(binding.getName().toString());
    }
    if (error instanceof UnsatisfiedDependencyException injection) {
      return Stream.ofNullable(injection.getInjectionPoint())
          .flatMap(point -> Placeholders.keysOf(point.getAnnotation(Value.class)));
    }
    return Stream.empty();
  }
}
