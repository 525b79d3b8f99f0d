package quorate.internal;

import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Supplier;
import java.util.stream.Stream;
import quorate.ClosedException;

/**
 * The sessions of a client. There can be several, because each has only one claim on a resource.
 */
final class Sessions {
  private final Core core;
  private final List<Session> shared = new CopyOnWriteArrayList<>();
  private final Set<Session> undeleted = ConcurrentHashMap.newKeySet();
  private boolean isClosed;

  Sessions(Core core) {
    this.core = core;
  }

  /** Returns the first open session that does not have this user yet. The user must leave it. */
  Session use(Object user, Call call) {
    return awaitOpen(() -> select(user), user, call);
  }

  /**
   * Opens a session for one group member, party or stand-in name, which must close it. No token
   * guards their requests, and reconciliation cannot see them. So only the session's end makes a
   * late request harmless.
   */
  Session openPrivate(Call call) {
    return awaitOpen(() -> create(this), this, call);
  }

  /** Ends all sessions. The future completes when they are deleted. */
  CompletableFuture<Void> close() {
    synchronized (this) {
      isClosed = true;
    }
    undeleted.forEach(session -> session.end("the client was closed"));
    return deletionOf(undeleted.stream());
  }

  /**
   * Returns a future that completes when the sessions that have ended so far are deleted. It omits
   * those that wait for their holders.
   */
  CompletableFuture<Void> pendingDeletions() {
    return deletionOf(
        undeleted.stream().filter(session -> !session.isAlive() && !session.isInUse()));
  }

  private static CompletableFuture<Void> deletionOf(Stream<Session> sessions) {
    return CompletableFuture.allOf(
        sessions.map(session -> session.deleted).toArray(CompletableFuture<?>[]::new));
  }

  private static Session awaitOpen(Supplier<Session> candidates, Object user, Call call) {
    while (true) {
      call.check();
      Session session = candidates.get();
      try {
        if (session.awaitOpen(call)) {
          return session;
        }
      } catch (RuntimeException e) {
        session.leave(user);
        throw e;
      }
    }
  }

  private synchronized Session select(Object user) {
    for (Session session : shared) {
      if (session.tryUse(user)) {
        return session;
      }
    }
    Session session = create(user);
    shared.add(session);
    session.ended.listen(() -> shared.remove(session));
    return session;
  }

  private synchronized Session create(Object user) {
    if (isClosed) {
      throw new ClosedException();
    }
    Session session = new Session(core, user);
    undeleted.add(session);
    session.deleted.thenRun(() -> undeleted.remove(session));
    session.start();
    return session;
  }
}
