// Tests lists and panels at ten times their page size.
import assert from "node:assert/strict";
import { claimId, send } from "./members.mjs";
import {
  details,
  dialog,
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

async function scrollToEnd(page, count, lastText) {
  await page.locator(".head .count", { hasText: count }).waitFor();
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
    await scrollToEnd(page, "1,050", "worker-1049");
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
    await scrollToEnd(page, "10,000", "k19999");
    await page.getByRole("searchbox").fill("k11149");
    await page.locator(".head .count", { hasText: /^1$/ }).waitFor();
    await row(page, "k11149").waitFor();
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
    await scrollToEnd(page, "1,101", "shop/prod");
    await open(page, space, "values", "k19999");
    assert.equal(
      await details(page).getByLabel("Value of k19999").inputValue(),
      "9999",
    );
  },
};
