// Server-sent events that go on when the connection does not.
import { setTimeout as pause } from "node:timers/promises";
import { Refused, members, send } from "./client.mjs";

/** Yields [event, data] until `signal` says stop. After a lost connection it goes on behind the last event that was dealt with. */
export async function* events(path, signal = new AbortController().signal) {
  let cursor = {};
  while (!signal.aborted) {
    // A stream that has nothing to tell says so every ten seconds; one that is
    // silent for longer is dead.
    const silence = new AbortController();
    const timer = setTimeout(() => silence.abort(new Error("silence")), 30_000);
    try {
      const headers = { Accept: "text/event-stream", ...cursor };
      const stream = await send("GET", path, {
        headers,
        signal: AbortSignal.any([signal, silence.signal]),
      });
      let text = "";
      for await (const piece of stream.body.pipeThrough(
        new TextDecoderStream(),
      )) {
        timer.refresh();
        const blocks = (text + piece).split("\n\n");
        text = blocks.pop();
        for (const block of blocks) {
          const { id, event, data } = Object.fromEntries(
            block.split("\n").map((line) => line.split(/: (.*)/s)),
          );
          if (event) yield [event, JSON.parse(data)];
          if (id) cursor = { "Last-Event-ID": id };
        }
      }
    } catch (error) {
      if (error instanceof Refused) throw error;
      if (!signal.aborted) console.error(`${error.message}; connecting again`);
    } finally {
      clearTimeout(timer);
    }
    await pause(1000 / members.length);
  }
}
