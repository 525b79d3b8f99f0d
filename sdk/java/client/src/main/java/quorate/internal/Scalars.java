package quorate.internal;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.math.RoundingMode;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Locale;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Converts JSON values by the rules in "Scalar values" in the SDK specification. We check the text
 * before calling the JDK's parsers, which also accept forms such as "1d" and non-ASCII digits.
 *
 * <p>Each method throws {@link IllegalArgumentException} or {@link ArithmeticException} if its
 * grammar doesn't include the value.
 */
final class Scalars {
  private static final int LENGTH_MAX = 1000;

  private static final Pattern TRIMMED = Pattern.compile("(?s)[^ \t\r\n](.*[^ \t\r\n])?");
  private static final Pattern NUMBER =
      Pattern.compile("[+-]?((0|[1-9][0-9]*)(\\.[0-9]*)?|\\.[0-9]+)([eE][+-]?[0-9]{1,3})?");
  private static final Pattern DIGITS = Pattern.compile("[+-]?[0-9]+");

  private static final String AMOUNT = "([0-9]+(?:\\.[0-9]*)?|\\.[0-9]+)";
  private static final Pattern DURATION_PART = Pattern.compile(AMOUNT + " *([a-z\u00b5\u03bc]+) *");
  private static final Pattern ISO_DURATION =
      Pattern.compile("p(Nw)?(Nd)?(t(?=.)(Nh)?(Nm)?(Ns)?)?".replace("N", AMOUNT));

  private Scalars() {}

  static String toText(Object value) {
    if (value instanceof Double number) {
      // A larger float may be an integer that was rounded before it reached us.
      Arguments.require(Math.abs(number) < 0x1p53, "invalid text");
      if (number == 0) {
        return number.toString(); // BigDecimal would drop the sign.
      }
      BigDecimal decimal = BigDecimal.valueOf(number).stripTrailingZeros();
      return decimal.setScale(Math.max(1, decimal.scale())).toPlainString();
    }
    Arguments.require(
        value instanceof String || value instanceof Number || value instanceof Boolean,
        "invalid text");
    return value.toString();
  }

  static boolean toBoolean(Object value) {
    return switch (trimmedText(value).toLowerCase(Locale.ROOT)) {
      case "true", "yes", "on", "1" -> true;
      case "false", "no", "off", "0" -> false;
      default -> throw new IllegalArgumentException("invalid boolean");
    };
  }

  static BigInteger toInteger(Object value) {
    return new BigDecimal(numberText(trimmedText(value))).toBigIntegerExact();
  }

  static BigDecimal toDecimal(Object value) {
    boolean isLarge = value instanceof Double number && Math.abs(number) >= 0x1p53;
    return new BigDecimal(numberText(isLarge ? value.toString() : trimmedText(value)));
  }

  static <T extends Number> T toFloat(Object value, Function<String, T> parser) {
    String text = numberText(value instanceof Double ? value.toString() : trimmedText(value));
    T result = parser.apply(text);
    double nearest = result.doubleValue();
    boolean mustBeExact = nearest == 0 || DIGITS.matcher(text).matches();
    Arguments.require(
        Double.isFinite(nearest)
            && (!mustBeExact || new BigDecimal(nearest).compareTo(new BigDecimal(text)) == 0),
        "number doesn't fit in a float");
    return result;
  }

  static Duration toDuration(Object value) {
    String text = trimmedText(value).replaceFirst("^\\+", "");
    if (text.equals("0")) {
      return Duration.ZERO;
    }
    String iso = text.toLowerCase(Locale.ROOT).replace(',', '.');
    if (ISO_DURATION.matcher(iso).matches()) {
      text = iso.replaceAll("[pt]", "");
    }
    Matcher parts = DURATION_PART.matcher(text);
    Arguments.require(!text.isEmpty() && parts.replaceAll("").isEmpty(), "invalid duration");
    return Duration.ofNanos(
        parts
            .reset()
            .results()
            .mapToLong(part -> toNanos(part.group(1), unitNamed(part.group(2))))
            .reduce(0, Math::addExact));
  }

  private static long toNanos(String amount, ChronoUnit unit) {
    return new BigDecimal(amount)
        .multiply(BigDecimal.valueOf(unit.getDuration().toNanos()))
        .setScale(0, RoundingMode.CEILING)
        .longValueExact();
  }

  private static ChronoUnit unitNamed(String name) {
    return switch (name) {
      case "ns", "nsec", "nanos" -> ChronoUnit.NANOS;
      case "us", "\u00b5s", "\u03bcs", "usec" -> ChronoUnit.MICROS;
      case "ms", "msec", "millis" -> ChronoUnit.MILLIS;
      case "s", "sec", "secs", "second", "seconds" -> ChronoUnit.SECONDS;
      case "m", "min", "mins", "minute", "minutes" -> ChronoUnit.MINUTES;
      case "h", "hr", "hrs", "hour", "hours" -> ChronoUnit.HOURS;
      case "d", "day", "days" -> ChronoUnit.DAYS;
      case "w", "wk", "wks", "week", "weeks" -> ChronoUnit.WEEKS;
      default -> throw new IllegalArgumentException("invalid duration unit");
    };
  }

  private static String numberText(String text) {
    Arguments.require(NUMBER.matcher(text).matches(), "invalid number");
    return text;
  }

  private static String trimmedText(Object value) {
    Matcher text = TRIMMED.matcher(toText(value));
    Arguments.require(text.find() && text.group().length() <= LENGTH_MAX, "invalid text");
    return text.group();
  }
}
