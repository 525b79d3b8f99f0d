// Tests that nothing from another resource, or an earlier state of one, is shown as current.
import assert from "node:assert/strict";
import {
  delay,
  details,
  dialog,
  edit,
  FLAG,
  key,
  live,
  open,
  press,
  publish,
  release,
  row,
} from "./steps.mjs";

const recreate = async (space, changes) => {
  await space.send("DELETE", "/configs/shop/prod");
  await release(space, changes);
};

export const checks = {
  "a recreated configuration replaces the old one, and conflicts with edits":
    async (page, space) => {
      await release(space, { db: { host: "old", pool: 1 }, size: 1 });
      await edit(page, space, "db", '{"host": "old", "pool": 2}');
      await recreate(space, { db: { host: "new", pool: 1 }, size: 777 });
      await row(page, "777").waitFor();
      await open(page, space, "publish");
      await press(page, "Keep theirs");
      await page.getByText("no changes to publish").waitFor();
    },

  "an evaluation follows its flag and environment": async (page, space) => {
    await release(space, { checkout: FLAG });
    await space.send("POST", "/configs/shop/dev/releases", {
      changes: { checkout: FLAG },
    });
    await space.open(page, "flags", "shop", "prod", "checkout");
    await press(details(page), "Evaluate");
    await details(page).getByText("true (variant: on,").waitFor();
    await release(space, { checkout: { ...FLAG, defaultVariant: "off" } });
    await details(page).getByText("false (variant: off,").waitFor();
    await space.open(page, "flags", "shop", "dev", "checkout");
    await details(page).getByText("on for everyone.").waitFor();
    assert.equal(await details(page).locator("output").count(), 0);
  },

  "a folder under the pointer doesn't show its parent's rows": async (
    page,
    space,
  ) => {
    for (const name of ["a/inner", "outer"]) await key(space, name).put("x");
    await space.open(page, "keys", `/${space.name}/kv/`);
    await row(page, "a/").getByRole("link").click();
    await row(page, "inner").hover();
    assert.equal(await page.locator(".row").count(), 1);
  },

  "going back doesn't show data from the earlier visit": async (
    page,
    space,
  ) => {
    const session = await space.session("billing-7");
    await space.claim("orders", session);
    await space.open(page, "locks", "orders");
    await details(page).getByText("Held by billing-7").waitFor();
    await space.open(page, "elections");
    await page.getByText("No elections in").waitFor();
    await space.send("DELETE", `/sessions/${session}`);
    const resume = await delay(page, /\/locks/, "GET");
    await page.goBack();
    await details(page).getByText("Loading…").waitFor();
    assert.equal(await page.getByText("billing-7").count(), 0);
    resume();
    await details(page).getByText("This lock is free.").waitFor();
  },

  "a deleted resource's panel says so, and loses its buttons": async (
    page,
    space,
  ) => {
    for (const [path, body] of Object.entries({
      "schedules/nightly": { cron: "0 3 * * *" },
      "semaphores/workers": { limit: 3 },
    })) {
      await space.send("PUT", `/${path}`, body);
      await space.open(page, "queues", path);
      await details(page).locator(".actions button").waitFor();
      await space.send("DELETE", `/${path}`);
      await details(page).getByText("no longer exists").waitFor();
      assert.equal(await details(page).getByRole("button").count(), 0);
    }
  },

  "a deleted release's panel loses its values": async (page, space) => {
    for (const pin of ["first", "second", "third"])
      await release(space, { pin });
    await open(page, space, "releases", "1");
    await details(page).getByText("first").waitFor();
    await space.send("DELETE", "/configs/shop/prod/releases/1");
    await details(page).getByText("expired or been deleted").waitFor();
  },

  "rollback and flag dialogs follow a release that's published meanwhile":
    async (page, space) => {
      await release(space, { checkout: FLAG, size: 1 });
      await release(space, { size: 2 });
      await open(page, space, "releases", "1");
      await press(details(page), "Roll back to release 1…");
      await dialog(page).getByText("as release 3").waitFor();
      const meanwhile = (changes) =>
        page.route(
          "**/releases",
          (route) => release(space, changes).then(() => route.continue()),
          { times: 1 },
        );
      await meanwhile({ size: 3 });
      await press(dialog(page), "Roll back");
      await dialog(page)
        .getByText("someone else published a release first")
        .waitFor();
      await dialog(page).getByText("3 → 1").waitFor();
      await press(dialog(page), "Roll back");
      await page.getByText("Rolled back to release 1.").waitFor();

      await space.open(page, "flags", "shop", "prod", "checkout");
      await page.reload();
      await press(details(page), "Turn off for everyone…");
      const variants = { ...FLAG.variants, maybe: true };
      await meanwhile({ checkout: { ...FLAG, variants } });
      await press(dialog(page), "Turn off");
      await details(page).getByText("Set to variant “maybe”").waitFor();
      await press(dialog(page), "Turn off");
      await page.getByText("checkout is now off").waitFor();
      assert.deepEqual(await live(space), {
        checkout: { ...FLAG, variants, defaultVariant: "off" },
        size: 1,
      });
      await edit(page, space, "size", "4");
      await open(page, space, "publish");
      await publish(page, 7);
    },
};
