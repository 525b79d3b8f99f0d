package quorate.spring;

import quorate.ConfigException;

/**
 * The value of a property whose secret wasn't fetched. If we left the property out, Spring would
 * silently use a default or a local file instead. This value fails whenever it's converted to text.
 */
record HiddenSecret(String key) implements CharSequence {
  /** Returns text for comparing property values, without failing on a hidden secret. */
  static String comparable(Object value) {
    return value instanceof HiddenSecret ? "(hidden secret)" : String.valueOf(value);
  }

  @Override
  public int length() {
    return toString().length();
  }

  @Override
  public char charAt(int index) {
    return toString().charAt(index);
  }

  @Override
  public CharSequence subSequence(int start, int end) {
    return toString().subSequence(start, end);
  }

  @Override
  public String toString() {
    throw new ConfigException(
        key + " is a secret; set quorate.config.secrets=true to read it", null);
  }
}
