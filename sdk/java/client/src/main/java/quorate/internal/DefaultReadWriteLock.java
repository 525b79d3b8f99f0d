package quorate.internal;

import java.util.Map;
import quorate.Held;
import quorate.LockOptions;
import quorate.ReadWriteLock;

/** A read-write lock. */
record DefaultReadWriteLock(Core core, Resource resource) implements ReadWriteLock {
  @Override
  public Held read(LockOptions options) {
    return core.locks.acquire(
        new Target(resource, Target.Mode.READ, Map.of("mode", "shared")), options);
  }

  @Override
  public Held write(LockOptions options) {
    return core.locks.acquire(
        new Target(resource, Target.Mode.WRITE, Map.of("mode", "exclusive")), options);
  }
}
