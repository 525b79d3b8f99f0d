// Tests lists and panels at ten times their page size.
import assert from "node:assert/strict";
import { picture } from "./browser.mjs";
import { claimId, send } from "./members.mjs";
import {
  client,
  details,
  dialog,
  edit,
  enter,
  live,
  open,
  press,
  putAll,
  release,
  row,
  search,
} from "./steps.mjs";

const numbers = (length) => Array.from({ length }, (_, at) => at);

async function inBatches(count, work) {
  for (let at = 0; at < count; at += 50)
    await Promise.all(numbers(50).map((place) => work(at + place)));
}

// Copies the keys of the resource named `${stem}10000` until there are `count` such resources. This
// is much faster than creating each of them.
async function multiply(space, stem, count) {
  const original = `${stem}10000`;
  const { kvs } = await send("POST", "/v3/kv/range", {
    key: btoa(`/${space.name}/`),
    range_end: btoa(`/${space.name}0`),
  });
  const own = kvs.filter(({ key }) => atob(key).includes(original));
  await putAll(
    numbers(count).flatMap((at) =>
      own.map(({ key, value, lease }) => ({
        key: atob(key).replace(original, `${stem}${10_000 + at}`),
        value,
        lease,
      })),
    ),
  );
}

// Waits until the table has `count` rows, not counting its header.
const hasRows = (page, count) =>
  page.locator(`[role=table][aria-rowcount="${count + 1}"]`).waitFor();

async function filterToOne(page, text) {
  await page.getByRole("searchbox").fill(text);
  await hasRows(page, 1);
  await row(page, text).waitFor();
}

async function scrollToEnd(page, count, lastText) {
  await hasRows(page, count);
  await page
    .locator("main")
    .evaluate((main) => main.scrollTo(0, main.scrollHeight));
  await row(page, lastText).waitFor();
}

export const checks = {
  "1,000 waiters, candidates, and group members are listed": async (
    page,
    space,
  ) => {
    await space.send("PUT", "/semaphores/pool", { limit: 2 });
    await inBatches(1050, async (at) => {
      const session = await space.session(`worker-${at}`);
      const waits = { keep_position: true };
      await space.claim("hot", session);
      await space.send(
        "PUT",
        `/semaphores/pool/claims/${claimId(session)}`,
        waits,
      );
      await space.send("PUT", `/elections/hot/candidates/${claimId(session)}`, {
        value: "",
        ...waits,
      });
      await space.send("PUT", `/groups/all/members/${session}`, {});
    });
    for (const [total, ...parts] of [
      ["1,049", "elections", "hot"],
      ["1,050", "queues", "semaphores/pool"],
      ["1,050", "queues", "groups/all"],
      ["1,049", "locks", "hot"],
    ]) {
      await space.open(page, ...parts);
      await details(page).getByText(`first 100 of ${total}`).waitFor();
      await press(details(page), "Show more");
      await details(page).getByText(`first 1,000 of ${total}`).waitFor();
    }
    await press(details(page), "Show more");
    await details(page).locator(".entries li").nth(1048).waitFor();
    await press(details(page), "Break lock…");
    await press(dialog(page), "Break lock");
    await details(page).getByText("1,048 waiting").waitFor();
    await space.open(page, "sessions");
    await scrollToEnd(page, 1050, "worker-1049");
  },

  "10,000 keys in a folder are listed, filtered, and found": async (
    page,
    space,
  ) => {
    const folder = `${space.name}/`;
    await putAll(
      numbers(10_000).map((at) => ({ key: `${folder}k${10_000 + at}` })),
    );
    await space.open(page, "keys", folder);
    await scrollToEnd(page, 10_000, "k19999");
    await page.locator(".head .count", { hasText: "10,000" }).waitFor();
    await filterToOne(page, "k11149");
    await page.locator(".head .count", { hasText: /^1$/ }).waitFor();
    await send("PUT", `/v1/kv/${encodeURIComponent(`${folder}last`)}`, "", {});
    await page.reload();
    await page.getByText("too long to load in full").waitFor();
    await search(page, `${folder}las`);
    await page.getByRole("option", { name: `${folder}last` }).waitFor();
  },

  "10,000 configuration values and 1,100 configurations are listed": async (
    page,
    space,
  ) => {
    await release(
      space,
      Object.fromEntries(numbers(10_000).map((at) => [`k${10_000 + at}`, at])),
    );
    await inBatches(1100, (at) =>
      space.send("POST", `/configs/app${at}/prod/releases`, {
        changes: { at },
      }),
    );
    await space.open(page, "configuration");
    await scrollToEnd(page, 1101, "shop/prod");
    await open(page, space, "values", "k19999");
    assert.equal(
      await details(page).getByLabel("Value of k19999").inputValue(),
      "9999",
    );
  },

  "10,000 queues are listed, filtered, and opened": async (page, space) => {
    await space.send("POST", "/queues/jobs-10000/messages", "invoice", {});
    await multiply(space, "jobs-", 10_000);
    await space.open(page, "queues");
    await scrollToEnd(page, 10_000, "jobs-19999");
    await picture(page, "many-queues");
    await filterToOne(page, "jobs-18765");
    await row(page, "1 message").getByRole("link").click();
    await details(page)
      .getByText(/^Messages1$/)
      .waitFor();
  },

  "10,000 clients are listed, filtered, and offered as canaries": async (
    page,
    space,
  ) => {
    await release(space, { size: 1 });
    const report = await client(space, "web-10000");
    await multiply(space, "web-", 10_000);
    await report({ version: 1, status: "failed", error: "out of memory" });
    await open(page, space, "clients");
    await scrollToEnd(page, 10_000, "web-19999");
    await picture(page, "many-clients");
    await page.locator(".shares").getByText("9,999").waitFor();
    await filterToOne(page, "out of memory");

    await edit(page, space, "size", "2");
    await open(page, space, "publish");
    await page.getByLabel("Filter clients").fill("web-19999");
    await page.getByRole("checkbox", { name: "web-19999" }).check();
    await page.getByText("1 of 10,000 clients will get").waitFor();
  },

  "a full release history is listed, and 1,000 changes are paged and rolled back":
    async (page, space) => {
      const values = (value) =>
        Object.fromEntries(numbers(1000).map((at) => [`k${1000 + at}`, value]));
      for (const at of numbers(108)) await release(space, { k1000: at });
      await open(page, space, "releases");
      // The server only keeps the newest 100 releases.
      await scrollToEnd(page, 100, /^9 /);

      await release(space, values("old"));
      await release(space, values("new"));
      await open(page, space, "releases", "110");
      const changes = (within) => within.locator(".changes li");
      await details(page).getByText("first 100 of 1,000").waitFor();
      assert.equal(await changes(details(page)).count(), 100);
      await picture(page, "many-changes");
      await press(details(page), "Show more");
      await changes(details(page)).getByText("k1999").waitFor();

      await open(page, space, "releases", "109");
      await press(details(page), "Roll back to release 109…");
      await dialog(page).getByText("first 100 of 1,000").waitFor();
      await picture(page, "many-changes-rollback");
      await press(dialog(page), "Show more");
      await changes(dialog(page)).getByText("k1999").waitFor();
      await press(dialog(page), "Roll back");
      await page.getByText("Rolled back to release 109.").waitFor();
      assert.deepEqual(await live(space), values("old"));
    },
};

// These checks need authentication to be enabled.
export const accessSizeChecks = {
  "1,000 users are listed and filtered without a request for each": async (
    page,
    space,
  ) => {
    await inBatches(1000, (at) =>
      send("POST", "/v3/auth/user/add", {
        name: `worker-${1000 + at}`,
        options: { no_password: true },
      }),
    );
    await send("POST", "/v3/auth/user/grant", {
      user: "worker-1999",
      role: "reader",
    });
    const { users } = await send("POST", "/v3/auth/user/list", {});
    const requested = new Set();
    page.on("request", (request) => {
      if (request.url().endsWith("/user/get"))
        requested.add(request.postDataJSON().name);
    });
    await space.open(page, "access");
    await enter(page, "right");
    await scrollToEnd(page, users.length, "worker-1999");
    await row(page, "worker-1999").getByText("reader").waitFor();
    await picture(page, "many-users");
    await filterToOne(page, "worker-1500");
    await row(page, "worker-1500").getByRole("link").click();
    await details(page).getByText("has no access").waitFor();
    assert.ok(requested.size < 100, `requested ${requested.size} users`);
  },

  "1,000 tokens are listed, filtered, and revoked": async (page, space) => {
    await inBatches(1000, (at) =>
      send("POST", "/v1/tokens", {
        name: `worker-${1000 + at}`,
        namespace: space.name,
      }),
    );
    const { items } = await send("GET", "/v1/tokens");
    await space.open(page, "access");
    await enter(page, "right");
    await page.getByRole("link", { name: "Service tokens" }).click();
    await scrollToEnd(page, items.length, items.at(-1).id);
    await picture(page, "many-tokens");
    await filterToOne(page, "worker-1500");
    await row(page, "worker-1500").getByRole("link").click();
    await press(details(page), "Revoke…");
    await press(dialog(page), "Revoke token");
    await details(page).getByText("This token was revoked").waitFor();
  },
};
