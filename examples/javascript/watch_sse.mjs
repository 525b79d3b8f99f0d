// Prints what there is under a prefix, and every change of it: node
// watch_sse.mjs [PREFIX]
import { events } from "./events.mjs";

const prefix = encodeURIComponent(process.argv[2] ?? "");
// First "snapshot", then each "change". When what was missed is no longer kept,
// a "reset" tells all anew: nothing is skipped in silence.
for await (const [event, { items = [], changes = [] }] of events(
  `/v1/watch?prefix=${prefix}`,
)) {
  for (const { type = "put", key, value = "" } of [...items, ...changes])
    console.log(event, type, key, value);
}
