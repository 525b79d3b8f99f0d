package quorate.internal;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import quorate.CyclicBarrier;
import quorate.DoubleBarrier;
import quorate.LockLostException;
import quorate.ProblemException;
import quorate.WaitTimeoutException;

/** A double or cyclic barrier. Each party has a private session, whose end withdraws it. */
record PartyBarrier(Core core, Resource resource, int parties)
    implements DoubleBarrier, CyclicBarrier {
  private record Arrival(Session session, long generation) {}

  PartyBarrier {
    Arguments.require(parties > 0, "parties must be positive");
  }

  @Override
  public long await(Duration maxWait) {
    Call call = core.waitingCall(maxWait);
    // With its generation, a retry cannot count as an arrival in the next round.
    Json state = core.transport.send(new Request("GET", resource.path()), call).document();
    Arrival arrival = arrive(call, new Json().put("generation", state.number("generation")));
    arrival.session.end("the party has passed");
    return arrival.generation;
  }

  @Override
  public Party enter(Duration maxWait) {
    Arrival arrival = arrive(core.waitingCall(maxWait), new Json());
    AtomicBoolean hasLeft = new AtomicBoolean();
    return leaveWait -> {
      Call call = core.waitingCall(leaveWait);
      if (!hasLeft.getAndSet(true)) {
        leave(arrival, call);
      }
    };
  }

  private Arrival arrive(Call call, Json fields) {
    Json body = fields.put("parties", parties);
    while (true) {
      // A lost or abandoned party must be gone before the new one arrives, or both would count.
      if (!call.await(core.sessions.pendingDeletions(), call.deadline())) {
        throw core.transport.unavailable("withdraw from " + resource, true);
      }
      Session session = core.sessions.openPrivate(call);
      try {
        Optional<Exchange> response =
            poll(session, call, () -> new Request("PUT", path(session)).longPoll(call, body));
        if (response.isPresent()) {
          return new Arrival(session, response.get().document().number("generation"));
        }
      } catch (RuntimeException e) {
        session.close();
        throw e;
      }
    }
  }

  private void leave(Arrival arrival, Call call) {
    Session session = arrival.session;
    try {
      poll(
              session,
              call,
              () ->
                  new Request("DELETE", path(session))
                      .query("generation", arrival.generation)
                      .longPoll(call))
          .orElseThrow(
              () ->
                  new LockLostException(
                      "the party at " + resource + " is lost: " + session.endReason()));
    } finally {
      session.end("the party has left");
    }
  }

  /** Polls while other parties are missing. The result is empty if the session has ended. */
  private Optional<Exchange> poll(Session session, Call call, Supplier<Request> request) {
    do {
      try {
        Optional<Exchange> response = session.send(request.get(), call);
        if (response.isEmpty() || response.get().status() != 202) {
          return response;
        }
      } catch (ProblemException e) {
        // The member says this, too, if the session ends during the poll.
        if (e.code().equals("claim-lost")
            && session.send(new Request("GET", session.path), call).isEmpty()) {
          return Optional.empty();
        }
        throw e;
      }
    } while (call.mayWait());
    throw new WaitTimeoutException(resource + " still waits for other parties");
  }

  private String path(Session session) {
    return resource.path() + "/parties/" + session.id;
  }
}
