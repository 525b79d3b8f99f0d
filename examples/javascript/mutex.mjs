// Runs a command while holding a lock, with its fencing token in LOCK_TOKEN:
// node mutex.mjs NAME COMMAND...
import { spawn } from "node:child_process";
import { once } from "node:events";
import { call } from "./client.mjs";
import { openSession } from "./session.mjs";

const [name, command, ...args] = process.argv.slice(2);
const { id, signal, end } = await openSession("mutex.mjs");
try {
  // When a wait ends, the place in the line is kept, so asking again loses
  // nothing.
  const wish = { wait: "30s", keep_position: true };
  let claim;
  while (
    (claim = await call("PUT", `/v1/locks/${name}/claims/${id}`, wish, signal))
      .state !== "held"
  ) {
    console.error(`waiting in place ${claim.position}`);
  }
  const job = spawn(command, args, {
    stdio: "inherit",
    env: { ...process.env, LOCK_TOKEN: claim.token },
  });
  signal.addEventListener("abort", () => job.kill("SIGKILL")); // Nothing of it goes on when the lock is lost or given back.
  const [status] = await once(job, "exit");
  process.exitCode = status ?? 1;
} finally {
  await end();
}
