// Releases configuration: node config_push.mjs shop/prod pool.size=50
// colour=red, and follows it: node config_push.mjs shop/prod
import { call } from "./client.mjs";
import { events } from "./events.mjs";

const [name, ...changes] = process.argv.slice(2);
const config = `/v1/configs/${name}`;
if (changes.length > 0) {
  await call(
    "PATCH",
    `${config}/draft`,
    Object.fromEntries(changes.map((change) => change.split(/=(.*)/s))),
  );
  // Until now it was a draft. All who follow see all of it at once.
  const { version } = await call("POST", `${config}/releases`, {
    message: changes.join(" "),
  });
  console.log(`release ${version}`);
  process.exit();
}

let values = {};
for await (const [event, data] of events(`${config}/events`)) {
  // All that there is: at first, and when what was missed is no longer kept.
  if (data.values) values = data.values;
  for (const { type, key, value } of data.changes ?? []) {
    if (type === "put") values[key] = value;
    else delete values[key];
  }
  if (["snapshot", "reset", "release"].includes(event))
    console.log("release", data.version ?? 0, values);
}
