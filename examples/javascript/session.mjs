// A session: what a lock or an election is held for, as long as it gives signs
// of life.
import { setTimeout as pause } from "node:timers/promises";
import { Refused, call, send } from "./client.mjs";

/**
 * Opens a session. Its `signal` says stop before anybody else can hold what the session held, and when this process shall end.
 * Stop then, and `end` it: all that it holds goes with it.
 */
export async function openSession(name) {
  const { id } = await call("POST", "/v1/sessions", { ttl: "10s", name });
  const stop = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"])
    process.once(signal, () => stop.abort(new Error("interrupted")));
  const over = new AbortController();
  stayAlive(id, over.signal).then(() =>
    stop.abort(new Error("the session is lost")),
  );
  return {
    id,
    signal: stop.signal,
    async end() {
      over.abort();
      const timeout = AbortSignal.timeout(3000);
      await send("DELETE", `/v1/sessions/${id}`, { signal: timeout }).catch(
        () => {},
      ); // Else it ends by itself, after its TTL.
    },
  };
}

async function stayAlive(id, over) {
  let aliveUntil = performance.now() + 3000; // Not longer, as it is not known when the session began: it gives a sign of life at once.
  for (
    let left;
    (left = aliveUntil - performance.now()) > 100 && !over.aborted;
  ) {
    const sent = performance.now();
    try {
      const signal = AbortSignal.any([
        over,
        AbortSignal.timeout(Math.ceil(left / 2)),
      ]);
      const answer = await send("POST", `/v1/sessions/${id}/keepalive`, {
        signal,
      });
      aliveUntil =
        sent + 1000 * parseFloat((await answer.json()).client_deadline);
    } catch (error) {
      if (error instanceof Refused) return; // Else it tries again after half of what is left, and once more after half of the rest.
    }
    await pause((aliveUntil - performance.now()) / 2, null, {
      signal: over,
    }).catch(() => {});
  }
}
