// Tests that lists refresh automatically without disrupting the user or overloading the member.
import assert from "node:assert/strict";
import { claimId, until } from "./members.mjs";
import { row } from "./steps.mjs";

const LOCK_LIST = /\/locks\?/;

export const checks = {
  "polling adds and removes locks, elections and sessions": async (
    page,
    space,
  ) => {
    for (const view of ["locks", "elections", "sessions"]) {
      await space.open(page, view);
      await page.getByText(`${view} in ${space.name}`).waitFor();
      const session = await space.session("billing-7");
      await space.claim("orders", session);
      const candidate = `/elections/indexer/candidates/${claimId(session)}`;
      await space.send("PUT", candidate, { value: "10.0.0.1" });
      await row(page, "billing-7").waitFor();
      await space.send("DELETE", `/sessions/${session}`);
      await row(page, "billing-7").waitFor({ state: "detached" });
    }
  },

  "polling keeps the filter, the focus and the scroll position": async (
    page,
    space,
  ) => {
    const holder = await space.session("billing-7");
    const locks = Array.from({ length: 50 }, (_, index) => `orders-${index}`);
    await Promise.all(
      [...locks, "stock"].map((lock) => space.claim(lock, holder)),
    );
    await space.open(page, "locks");
    await page.getByRole("searchbox").fill("orders");
    await page.locator(".count", { hasText: "50" }).waitFor();
    await page.locator("main").evaluate((main) => main.scrollTo(0, 600));
    const url = page.url();

    await space.claim("orders-new", holder);
    await page.locator(".count", { hasText: "51" }).waitFor();

    assert.equal(page.url(), url);
    assert.equal(await page.locator(":focus").inputValue(), "orders");
    assert.equal(
      await page.locator("main").evaluate((main) => main.scrollTop),
      600,
    );
  },

  "polling shows a failure beside the old rows, and recovers": async (
    page,
    space,
  ) => {
    const holder = await space.session("billing-7");
    await space.claim("orders", holder);
    await space.open(page, "locks");
    await row(page, "orders").waitFor();
    const failures = {
      "no leader": (route) =>
        route.fulfill({ status: 503, json: { detail: "no leader" } }),
      "no response": (route) => route.abort(),
    };
    for (const [message, fail] of Object.entries(failures)) {
      const warning = page.getByText(
        new RegExp(`^Last updated at .*${message}`),
      );
      await page.route(LOCK_LIST, fail);
      await warning.waitFor();
      assert.ok(await row(page, "orders").isVisible());
      await page.unroute(LOCK_LIST);
      await warning.waitFor({ state: "detached" });
    }
    await space.claim("stock", holder);
    await row(page, "stock").waitFor();
  },

  "polling waits for a slow response before the next request": async (
    page,
    space,
  ) => {
    await page.clock.install();
    await space.open(page, "sessions");
    // Make the request for the lock list hang forever, with no response and no timeout.
    await page.evaluate((pattern) => {
      const { fetch } = window;
      window.fetch = (url, options) =>
        pattern.test(url) ? new Promise(() => {}) : fetch(url, options);
    }, LOCK_LIST);
    const requests = await recordRequests(page);
    const count = async () =>
      (await requests.jsonValue()).filter((url) => LOCK_LIST.test(url)).length;
    await space.open(page, "locks");
    await until("the list is requested", count);

    await page.clock.runFor(20_000);

    assert.equal(await count(), 1);
  },

  "polling stops in a hidden tab, and resumes when it is shown": async (
    page,
    space,
  ) => {
    await page.clock.install();
    await space.open(page, "locks");
    await page.getByText("No locks in").waitFor();
    await setHidden(page, true);
    const requests = await recordRequests(page);
    await space.claim("orders", await space.session("billing-7"));

    await page.clock.runFor(60_000);

    assert.deepEqual(await requests.jsonValue(), []);
    await setHidden(page, false);
    await row(page, "orders").waitFor();
    assert.notDeepEqual(await requests.jsonValue(), []);
  },
};

// A headless browser never hides a tab, so we have to simulate it.
const setHidden = (page, isHidden) =>
  page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, isHidden);

// We record URLs inside the page because Playwright reports requests after a delay.
const recordRequests = (page) =>
  page.evaluateHandle(() => {
    const urls = [];
    const { fetch } = window;
    window.fetch = (url, options) => {
      urls.push(url);
      return fetch(url, options);
    };
    return urls;
  });
