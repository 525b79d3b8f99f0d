// Holds others back while a command runs: node barrier.mjs NAME COMMAND... and
// waits until nobody does: node barrier.mjs NAME
//
//   node barrier.mjs schema ./migrate.sh
//   node barrier.mjs schema && ./serve
import { spawnSync } from "node:child_process";
import { call } from "./client.mjs";

const [name, command, ...args] = process.argv.slice(2);
const barrier = `/v1/barriers/${name}`;
if (command) {
  await call("PUT", barrier);
  const { status } = spawnSync(command, args, { stdio: "inherit" });
  if (status !== 0) process.exit(status ?? 1); // The barrier stays: nobody shall go on as if all were well.
  await call("DELETE", barrier);
} else {
  while ((await call("GET", `${barrier}?wait=30s`)).held)
    console.error(`${name} is held`);
}
