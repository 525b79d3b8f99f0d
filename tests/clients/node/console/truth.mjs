// Tests that every view is loading, showing current data, or showing an error.
import assert from "node:assert/strict";
import { picture } from "./browser.mjs";
import { claimId, send } from "./members.mjs";
import {
  beginAdding,
  client,
  delay,
  details,
  dialog,
  edit,
  FLAG,
  key,
  open,
  press,
  release,
  row,
  search,
} from "./steps.mjs";

const unavailable = (route) =>
  route.fulfill({ status: 503, json: { detail: "no leader" } });

export const checks = {
  "failed clients appear in the list and the overview": async (page, space) => {
    await release(space, { pool: 5 });
    const report = await client(space, "web-1");
    await report({ version: 1, status: "failed", error: "too small" });
    await space.open(page, "configuration");
    await row(page, "1 client failed").waitFor();
    await space.open(page, "overview");
    await page
      .getByRole("link", { name: "shop/prod failed on 1 client" })
      .click();
    await row(page, "too small").waitFor();
  },

  "the overview doesn't vouch for a list that it couldn't read": async (
    page,
    space,
  ) => {
    await page.route(/\/locks\?/, unavailable);
    await space.open(page, "overview");
    await page.getByText("Couldn’t check locks: no leader").waitFor();
    assert.equal(await page.getByText("Nothing needs attention").count(), 0);
  },

  "a panel that can't load says why, and one that can't refresh is marked":
    async (page, space) => {
      await space.claim("orders", await space.session("billing-7"));
      const lock = /\/locks\/orders\?/;
      await page.route(lock, (route) => route.abort());
      await space.open(page, "locks", "orders");
      await details(page).getByText("Connection failed").waitFor();
      await page.unroute(lock);
      await details(page).getByText("Held by billing-7").waitFor();
      await page.route(lock, unavailable);
      await page.getByText(/^Last updated at .*no leader/).waitFor();
      await page.getByText("Out of date").waitFor();
      await picture(page, "stale-panel");
      await page.route(lock, (route) =>
        route.fulfill({ contentType: "application/json", body: "{" }),
      );
      await details(page).getByText("Couldn’t show this").waitFor();
      assert.equal(await details(page).getByText("Held by").count(), 0);
    },

  "links to missing things say so": async (page, space) => {
    await release(space, { checkout: FLAG });
    for (const [text, ...parts] of [
      ["shop/stagin doesn’t exist", "flags", "shop", "stagin", "checkout"],
      ["This flag doesn’t exist", "flags", "shop", "prod", "other"],
      [
        "release 9 of shop/prod not found",
        "configuration",
        "shop",
        "prod",
        "releases",
        "9",
      ],
      [
        "This release doesn’t exist",
        "configuration",
        "shop",
        "prod",
        "releases",
        "x",
      ],
      [
        "This value doesn’t exist",
        "configuration",
        "shop",
        "prod",
        "values",
        "constructor",
      ],
      ["shop/dev doesn’t exist", "configuration", "shop", "dev"],
      ["can’t address a key named “..”", "keys", "", ".."],
      ["This user doesn’t exist", "access", "nobody"],
    ]) {
      await space.open(page, ...parts);
      await page.getByText(text).waitFor();
      assert.equal(
        await page.getByRole("button", { name: "Turn off" }).count(),
        0,
      );
    }
  },

  "a key that was once secret is shown as a secret": async (page, space) => {
    await release(space, { pin: "plain-one" });
    await release(space, { pin: "hidden" }, { secret: ["pin"] });
    await release(space, { pin: null });
    await open(page, space, "releases", "1");
    await press(details(page), "Roll back to release 1…");
    await dialog(page)
      .locator(".changes li", { hasText: /secret.*••••/ })
      .waitFor();
    await press(dialog(page), "Cancel");
    await open(page, space);
    await beginAdding(page, "pin", "1234");
    assert.ok(await dialog(page).getByLabel("Store as a secret").isChecked());
    await press(dialog(page), "Add to changes");
    await open(page, space, "publish");
    await page.locator(".changes li", { hasText: /secret.*••••/ }).waitFor();
  },

  "search finds keys, and says when it's incomplete": async (page, space) => {
    const outside = `${space.name}/config.json`;
    await send("PUT", `/v1/kv/${encodeURIComponent(outside)}`, "outside", {});
    await key(space, "color").put("inside");
    await space.open(page, "overview");
    for (const [query, value] of [
      ["colo", "inside"],
      [`${space.name}/conf`, "outside"],
    ]) {
      await search(page, query);
      await page.getByRole("option", { name: query }).click();
      await details(page).getByText("Revision").first().waitFor();
      await row(page, value).waitFor();
      assert.equal(await details(page).getByLabel("Value").inputValue(), value);
    }
    const resume = await delay(page, /resources\?match/, "GET");
    await search(page, "zzz");
    await dialog(page).getByText("Searching…").waitFor();
    resume();
    await dialog(page).getByText("No results").waitFor();
    await page.route(/resources\?match/, unavailable);
    await page.keyboard.type("z");
    await dialog(page)
      .getByText("Some results may be missing: no leader")
      .waitFor();
  },

  "search puts an exact match first": async (page, space) => {
    for (const name of ["jobs.dead", "jobs"])
      await space.send("POST", `/queues/${name}/messages`, "x", {});
    await space.open(page, "overview");
    await search(page, "jobs");
    await page.getByRole("option", { name: "jobs.dead" }).waitFor();
    await page.keyboard.press("Enter");
    await page.waitForURL(/jobs$/);
  },

  "sessions and history are only offered if they exist": async (
    page,
    space,
  ) => {
    const { id } = await space.send("POST", "/sessions", {
      ttl: "10m",
      labels: { TTL: "label" },
    });
    const [owned, timed] = [key(space, "owned"), key(space, "timed")];
    await owned.put("x", `?session=${id}`);
    await timed.put("x", "?ttl=10m");
    await timed.open(page);
    await details(page).getByLabel("Value").fill("y");
    await press(details(page), "Save");
    await details(page).getByText("Previous versions").waitFor();
    for (const term of ["Lease", "Expires in"])
      await details(page).getByText(term, { exact: true }).waitFor();
    await owned.open(page);
    await details(page).getByRole("link", { name: id }).click();
    for (const text of [/^TTL10 min$/, /^TTLlabel$/])
      await details(page).getByText(text).waitFor();

    await space.send("PUT", `/locks/nightly/claims/${claimId(id)}`, {});
    await space.open(page, "locks");
    await page.getByRole("searchbox").fill("nightly");
    await page.getByText("View history for nightly").waitFor();
    const response = page.waitForResponse("**/locks/night/history");
    await page.getByRole("searchbox").fill("night");
    await response;
    assert.equal(await page.getByText("View history").count(), 0);
  },

  "an etcd client's live lease isn't reported as expired": async (
    page,
    space,
  ) => {
    const { ID: lease } = await send("POST", "/v3/lease/grant", { TTL: 600 });
    await send("POST", "/v3/lock/lock", {
      name: btoa(`/${space.name}/locks/job`),
      lease,
    });
    await space.open(page, "locks", "job");
    await details(page).locator("dd").getByRole("link").click();
    await details(page).getByText("etcd client’s lease").waitFor();
  },

  "a review only lists real changes": async (page, space) => {
    await release(space, { db: { a: 1, b: { c: 1, d: 2 } } });
    await edit(page, space, "db", '{"b": {"d": 2, "c": 1}, "a": 1}');
    await details(page).getByText("This value is live.").waitFor();
    await edit(
      page,
      space,
      "db",
      '{"b": {"d": 2, "c": 1}, "a": 1, "toString": 2}',
    );
    await open(page, space);
    await beginAdding(page, "constructor", "x");
    await press(dialog(page), "Add to changes");
    await open(page, space, "publish");
    await page.getByLabel("Message (required)").waitFor();
    assert.deepEqual(
      await page.locator(".changes .difference").allTextContents(),
      ["none → x", "toString none → 2"],
    );
  },

  "an edit during a rollout doesn't conflict with that rollout": async (
    page,
    space,
  ) => {
    await release(space, { color: "blue" });
    await client(space, "web-1");
    await release(space, { color: "red" }, { rollout: {} });
    await edit(page, space, "color", "green");
    await space.send("POST", "/configs/shop/prod/rollout/promote?version=2");
    await open(page, space, "publish");
    await page.getByText("red → green").waitFor();
    assert.ok(
      await page.getByRole("button", { name: "Publish release 3" }).isEnabled(),
    );
  },

  "a string variant named off isn't described as off": async (page, space) => {
    await release(space, {
      mode: {
        ...FLAG,
        variants: { off: "legacy", on: "new" },
        defaultVariant: "off",
      },
    });
    await space.open(page, "flags", "shop", "prod", "mode");
    await details(page).getByText("variant “off” for everyone.").waitFor();
    assert.equal(await page.getByRole("button", { name: "Turn o" }).count(), 0);
  },
};
