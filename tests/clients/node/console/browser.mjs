// Drives a real headless browser. A page may only send requests to the member that served it, and
// must not log any errors.
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";

const load = createRequire(`${process.env.NODE_PACKAGES}/`);
const { chromium } = load("playwright-core");
const axe = load("axe-core").source;

// Launches the browser. Call the returned `close` function to shut it down.
export async function start() {
  const profile = await mkdtemp(join(tmpdir(), "browser-"));
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: [
      "--no-sandbox",
      "--disable-gpu",
      "--disable-quic",
      "--no-first-run",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      `--crash-dumps-dir=${profile}`,
    ],
  });
  const close = async () => {
    await browser.close();
    // We retry because the browser process may keep writing for a moment.
    await rm(profile, {
      recursive: true,
      force: true,
      maxRetries: 10,
      retryDelay: 200,
    });
  };
  return { browser, close };
}

// Calls `visit` with a new page of the given `size`. The page may only send requests to `origins`.
// If the visit triggers any errors on purpose, list a substring of each one in `provokes`.
export async function browse(browser, size, origins, visit, provokes = []) {
  const [width, height] = size;
  const context = await browser.newContext({
    viewport: { width, height },
    hasTouch: width < 600,
    // A test cluster has its own CA.
    ignoreHTTPSErrors: true,
  });
  const failures = [];
  const fail = (text) => {
    if (!provokes.some((part) => text.includes(part))) failures.push(text);
  };
  try {
    const page = await context.newPage();
    // Content Security Policy violations also show up as console errors.
    page.on("console", (message) => {
      if (message.type() === "error") fail(`console: ${message.text()}`);
    });
    page.on("pageerror", (error) => fail(`page: ${error.stack}`));
    page.on("dialog", (dialog) => {
      if (dialog.type() === "beforeunload") return dialog.accept();
      fail(`dialog: ${dialog.message()}`);
      dialog.dismiss();
    });
    page.on("request", (request) => {
      const { origin, protocol } = new URL(request.url());
      if (!origins.has(origin) && protocol !== "data:")
        fail(`asks elsewhere: ${request.url()}`);
    });
    page.setDefaultTimeout(60_000);
    await visit(page);
    await fits(page);
    assert.deepEqual(failures, []);
  } catch (error) {
    if (process.env.PICTURE)
      await context.pages()[0]?.screenshot({ path: process.env.PICTURE });
    throw failures.length
      ? new Error(`${error.message}\n${failures.join("\n")}`)
      : error;
  } finally {
    await context.close();
  }
}

// Saves a screenshot in the PICTURES directory, or does nothing if PICTURES is unset.
export async function picture(page, name) {
  const folder = process.env.PICTURES;
  const file = `${name}-${page.viewportSize().width}.png`;
  if (folder) await page.screenshot({ path: join(folder, file) });
}

// Asserts that the page doesn't overflow horizontally.
export async function fits(page) {
  const [wanted, got] = await page.evaluate(() => [
    innerWidth,
    document.documentElement.scrollWidth,
  ]);
  assert.ok(
    got <= wanted,
    `${page.url()} is ${got} pixels wide on a screen of ${wanted}`,
  );
}

// Runs an axe accessibility audit on the current page. Pass `rules` to run only some of the rules.
export async function audit(page, rules) {
  await page.evaluate(axe);
  const { violations } = await page.evaluate(
    (rules) => globalThis.axe.run(rules ? { runOnly: rules } : {}),
    rules,
  );
  return violations.flatMap(({ id, help, nodes }) =>
    nodes.map(
      ({ target, any }) => `${id}: ${help}: ${target} ${any[0]?.message ?? ""}`,
    ),
  );
}
