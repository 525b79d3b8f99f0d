// Runs the console tests in a real headless browser, at desktop and phone sizes, against the three
// members in MEMBERS. Each check gets its own page and namespace.
//
// Set ONLY to a pattern to run just the checks whose names match it. To save a screenshot of a
// failure, set PICTURE to a file name. To save screenshots of important states, set PICTURES to a
// directory. If EVERY is set, we only run one check in that many, and TEST_SEED decides which.
import {
  checks as access,
  limitedChecks,
  outageChecks,
  rejectedTokenChecks,
  turnOn,
} from "./access.mjs";
import { checks as actions } from "./actions.mjs";
import { browse, start } from "./browser.mjs";
import {
  checks as configuration,
  exposedSecretChecks,
  failoverChecks,
  rejectedRolloutChecks,
} from "./configuration.mjs";
import { checks as docs } from "./docs.mjs";
import { checks as exactness } from "./exactness.mjs";
import { checks as failures } from "./failures.mjs";
import { checks as freshness } from "./freshness.mjs";
import { checks as identity } from "./identity.mjs";
import { checks as keys } from "./keys.mjs";
import { checks as locks } from "./locks.mjs";
import { origins, space } from "./members.mjs";
import { checks as polling } from "./polling.mjs";
import {
  checks as queues,
  failureChecks,
  sizeChecks,
  tokenChecks,
} from "./queues.mjs";
import { accessSizeChecks, checks as sizes } from "./sizes.mjs";
import { checks as tasks } from "./tasks.mjs";
import { checks as truth } from "./truth.mjs";
import { checks as typing } from "./typing.mjs";
import { checks as views } from "./views.mjs";

const desktop = { screen: [1440, 900] };
const allScreens = { ...desktop, phone: [390, 844] };
// The browser logs an error for every rejected request.
const refused = (status) => `the server responded with a status of ${status} `;
const provoked = [
  refused(401),
  refused(404),
  refused(410),
  refused(412),
  refused(422),
];
const lost = ["net::ERR_", refused(503)];

const { browser, close } = await start();
const stacks = [];
const every = Number(process.env.EVERY ?? 1);
let turn = Number(process.env.TEST_SEED ?? 0);
let count = 0;

const chosen = (checks) =>
  Object.entries(checks).filter(([what]) =>
    new RegExp(process.env.ONLY ?? "").test(what),
  );

async function run(checks, provokes = provoked, screens = allScreens) {
  for (const [what, check] of chosen(checks)) {
    for (const [screen, size] of Object.entries(screens)) {
      if (turn++ % every !== 0) continue;
      const began = Date.now(),
        own = space(`console-${process.pid}-${++count}`);
      const verdict = await browse(
        browser,
        size,
        origins,
        (page) => check(page, own),
        provokes,
      ).then(
        () => "ok",
        (error) => error,
      );
      console.log(
        `${verdict === "ok" ? "ok    " : "FAILED"} ${screen.padEnd(6)} ${what} (${((Date.now() - began) / 1000).toFixed(1)} s)`,
      );
      if (verdict !== "ok") stacks.push(`${screen}: ${what}\n${verdict.stack}`);
    }
  }
}

try {
  for (const checks of [locks, configuration, keys, queues, views, docs])
    await run(checks);
  await run(rejectedRolloutChecks, [...provoked, refused(400), refused(409)]);
  await run(exposedSecretChecks, [...provoked, refused(409)]);
  await run(polling, [...provoked, ...lost]);
  await run({ ...failureChecks, ...failures }, [...provoked, ...lost]);
  // These checks are about behavior that doesn't depend on the layout.
  await run({ ...exactness, ...freshness, ...typing }, provoked, desktop);
  await run(tasks, [...provoked, refused(400)], desktop);
  await run(
    { ...actions, ...truth, ...failoverChecks },
    [...provoked, ...lost],
    desktop,
  );
  await run({ ...sizes, ...sizeChecks }, provoked, desktop);
  const secured = [
    identity,
    tokenChecks,
    access,
    rejectedTokenChecks,
    limitedChecks,
    outageChecks,
    accessSizeChecks,
  ];
  if (secured.flatMap(chosen).length) await turnOn();
  // The etcd API returns 400 for a wrong password, and also for a request without a user.
  await run(access, [...provoked, refused(400)]);
  await run(rejectedTokenChecks, [...provoked, refused(400), refused(409)]);
  // Only administrators can list namespaces.
  await run(limitedChecks, [...provoked, refused(403)]);
  await run(
    { ...identity, ...tokenChecks },
    [...provoked, refused(400), refused(403)],
    desktop,
  );
  await run(outageChecks, [...provoked, ...lost]);
  // Users and tokens belong to the whole cluster, so these would crowd the other checks' lists.
  await run(accessSizeChecks, [...provoked, refused(400)], desktop);
} finally {
  await close();
}
for (const stack of stacks) console.log(stack);
console.log(`${count - stacks.length} of ${count} passed`);
process.exitCode = stacks.length ? 1 : 0;
