// Tests configurations and flags in the console, from editing to rollback.
import assert from "node:assert/strict";
import { audit, picture } from "./browser.mjs";
import { control, member, send, until } from "./members.mjs";
import {
  client,
  delay,
  details,
  dialog,
  edit,
  live,
  open,
  press,
  publish,
  release,
} from "./steps.mjs";

// Connects the named clients and opens the publish form with one pending edit. Returns a report
// function for each client.
async function planRollout(page, space, names) {
  await release(space, { color: "red" });
  const reports = await Promise.all(names.map((name) => client(space, name)));
  await edit(page, space, "color", "blue");
  await open(page, space, "publish");
  return reports;
}

const canaries = (page) => page.getByRole("textbox", { name: "Canaries" });
const choices = (page) =>
  page.getByRole("group", { name: "Connected clients" }).locator("label");
const stage = (page, hasText) => page.locator(".rollout li", { hasText });

// Returns true if the page would prompt the user before closing or reloading.
const warnsOfLoss = (page) =>
  page.evaluate(
    () => !dispatchEvent(new Event("beforeunload", { cancelable: true })),
  );

async function changedLines(parent) {
  await parent.locator(".lines").waitFor();
  const lines = await parent.locator(".lines :is(del, ins)").allTextContents();
  return lines.join("");
}

export const checks = {
  "a configuration is created and published": async (page, space) => {
    await space.open(page, "configuration");
    await page.getByRole("button", { name: "New configuration…" }).click();
    const form = {
      Application: "shop",
      Environment: "prod",
      Key: "pool",
      Value: "5",
    };
    for (const [label, text] of Object.entries(form))
      await dialog(page).getByLabel(label).fill(text);
    await dialog(page).getByRole("button", { name: "Create" }).click();
    await page.waitForURL(/prod$/);
    await space.open(page, "configuration");
    await page
      .locator(".row", { hasText: "1 unpublished change" })
      .getByRole("link")
      .click();
    await page.getByRole("link", { name: "Review 1 change" }).click();
    await publish(page, 1);
    assert.deepEqual(await live(space), { pool: 5 });
  },

  "a release that outgrows 64 KiB has a warning": async (page, space) => {
    await release(space, { text: "x".repeat(63_000) });
    await edit(page, space, "text", "x".repeat(66_000));
    await open(page, space, "publish");
    await publish(page, 2);
    const done = page.getByText("Release published.", { exact: true });
    await done.waitFor({ state: "hidden" });
    await page.getByText("event past 64 KiB").waitFor();
  },

  "two editors conflict and lose nothing": async (page, space) => {
    await release(space, { colour: "red", pool: 5, retries: 1, size: 1 });
    const other = await page.context().newPage();
    for (const [key, text] of Object.entries({
      colour: "blue",
      pool: "6",
      size: "2",
    }))
      await edit(page, space, key, text);
    for (const [key, text] of Object.entries({
      colour: "green",
      pool: "7",
      retries: "3",
    }))
      await edit(other, space, key, text);
    await picture(page, "edits");
    await open(page, space, "publish");
    await open(other, space, "publish");

    // The other editor publishes while this request is in flight.
    await page.route(
      "**/releases",
      (route) => publish(other, 2).then(() => route.continue()),
      { times: 1 },
    );
    await page.getByLabel("Message (required)").fill("mine");
    await press(page, "Publish release 2");
    assert.ok(
      await page
        .getByRole("button", { name: "Resolve 2 conflicts first" })
        .isDisabled(),
    );
    const theirs = { colour: "green", pool: 7, retries: 3, size: 1 };
    assert.deepEqual(await live(space), theirs);
    assert.deepEqual(
      await page.locator(".changes .difference").allTextContents(),
      ["green → blue", "7 → 6", "1 → 2"],
    );
    assert.ok(await warnsOfLoss(page));
    await picture(page, "conflict");
    assert.deepEqual(await audit(page), []);

    await press(page, "Dismiss");
    await press(
      page.locator(".changes li", { hasText: "colour" }),
      "Keep mine",
    );
    await press(
      page.locator(".changes li", { hasText: "pool" }),
      "Keep theirs",
    );
    await publish(page, 3);
    assert.deepEqual(await live(space), { ...theirs, colour: "blue", size: 2 });
    assert.ok(!(await warnsOfLoss(page)));
  },

  "a secret or a schema that changes during an edit is a conflict": async (
    page,
    space,
  ) => {
    await release(
      space,
      { pin: "one", token: "one" },
      { secret: ["pin", "token"] },
    );
    await edit(page, space, "token", "mine");
    await open(page, space, "schema");
    await page.getByLabel("Schema").fill('{"minProperties": 1}');
    await press(page, "Add to changes");
    await open(page, space, "values", "pin");
    await details(page).getByLabel("Value of pin").fill("mine");
    await release(space, { pin: "theirs" }, { schema: { minProperties: 2 } });
    await details(page).locator("dl").getByText("release 2").waitFor();
    await press(details(page), "Add to changes");
    await open(page, space, "publish");
    await page.getByText("Resolve 2 conflicts first").waitFor();
    const conflicts = page.locator(".changes li:has(.note) > :first-child");
    assert.deepEqual(await conflicts.allTextContents(), ["Schema", "pin"]);
  },

  "a secret is published and rolled back": async (page, space) => {
    const revealed = async () =>
      (await space.send("GET", "/configs/shop/prod/values?secrets=reveal")).pin;
    await release(space, { pool: 5 });
    await open(page, space);
    await press(page, "Add value…");
    await dialog(page).getByLabel("Key").fill("pin");
    await dialog(page).getByLabel("Value").fill("73914682");
    await dialog(page).getByLabel("Store as a secret").check();
    await press(dialog(page), "Add to changes");
    await page.getByRole("link", { name: "Review 1 change" }).click();
    await page.getByLabel("Message (required)").waitFor();
    await picture(page, "secret");
    const stored = await page.evaluate(() =>
      JSON.stringify([localStorage, sessionStorage]),
    );
    assert.doesNotMatch((await page.content()) + stored, /73914682/);
    await publish(page, 2);
    assert.deepEqual(await live(space), { pool: 5 });

    await edit(page, space, "pin", "second");
    await open(page, space, "publish");
    await publish(page, 3);
    assert.equal(await revealed(), "second");
    await open(page, space, "releases", "3");
    await press(details(page), "Roll back to release 2…");
    await dialog(page).getByText("These secrets differ: pin").waitFor();
    await dialog(page).getByLabel("Restore the old secrets").check();
    await picture(page, "secret-rollback");
    await press(dialog(page), "Roll back");
    await page.getByText("Rolled back to release 2.").waitFor();
    assert.equal(await revealed(), "73914682");
    assert.deepEqual(await live(space), { pool: 5 });
  },

  "a rollback can keep the current secrets": async (page, space) => {
    await release(space, { pin: "old", pool: 5 }, { secret: ["pin"] });
    await release(space, { pin: "new", pool: 6 });
    await open(page, space, "releases", "2");
    await press(details(page), "Roll back to release 1…");
    // The browser won't submit the form until the user has chosen.
    await press(dialog(page), "Roll back");
    await dialog(page).getByLabel("Keep the current secrets").check();
    await dialog(page)
      .locator(".changes li", { hasText: "pin" })
      .waitFor({ state: "detached" });
    assert.deepEqual(await audit(page), []);
    await press(dialog(page), "Roll back");
    await page.getByText("Rolled back to release 1.").waitFor();
    assert.deepEqual(
      await space.send("GET", "/configs/shop/prod/values?secrets=reveal"),
      { pin: "new", pool: 5 },
    );
  },

  "a value shows the release that changed it, and is deleted": async (
    page,
    space,
  ) => {
    await release(space, { pool: 5, size: 1 });
    await open(page, space, "values", "pool");
    await details(page).getByText("release 1").waitFor();
    await release(space, { pool: 6 });
    await details(page).locator("dl").getByText("release 2").waitFor();
    await press(details(page), "Delete");
    await press(details(page), "Revert");
    assert.ok(!(await warnsOfLoss(page)));
    await press(details(page), "Delete");
    await open(page, space, "publish");
    await publish(page, 3);
    assert.deepEqual(await live(space), { size: 1 });
  },

  "an edit keeps the other numbers of a value exact": async (page, space) => {
    const values = '{"job":{"id":1234567890123456789,"rate":1.0,"retries":3}}';
    await space.send(
      "POST",
      "/configs/shop/prod/releases",
      `{"changes":${values}}`,
    );
    await open(page, space, "values", "job");
    const field = details(page).getByLabel("Value of job");
    await field.fill((await field.inputValue()).replace(": 3", ": 4"));
    await details(page).getByRole("button", { name: "Add to changes" }).click();
    await details(page).getByText("hasn’t been published yet").waitFor();
    await open(page, space, "publish");
    assert.equal(
      await page.locator(".changes .difference").textContent(),
      "retries 3 → 4",
    );
    await publish(page, 2);
    const response = await fetch(
      `${member}${space.path}/configs/shop/prod/values`,
    );
    assert.equal((await response.text()).trim(), values.replace(":3", ":4"));
  },

  "a review and a rollback show a change of the schema": async (
    page,
    space,
  ) => {
    await release(space, { pool: 5 }, { schema: { minProperties: 1 } });
    await open(page, space, "schema");
    await page.getByLabel("Schema").fill("{}");
    await press(page, "Add to changes");
    await page.getByRole("link", { name: "Review 1 change" }).click();
    assert.match(await changedLines(page), /^- +"minProperties": 1$/m);
    await publish(page, 2);
    await open(page, space, "releases", "2");
    await details(page)
      .getByRole("button", { name: "Roll back to release 1…" })
      .click();
    assert.match(await changedLines(dialog(page)), /^\+ +"minProperties": 1$/m);
  },

  "a stage that times out names its silent clients": async (page, space) => {
    await release(space, { size: 1 });
    await client(space, "web-1");
    await space.send("POST", "/configs/shop/prod/releases", {
      changes: { size: 2 },
      rollout: { bake: "0s", timeout: "5ms" },
    });
    await open(page, space);
    await page.getByText(/Release 2 was rolled back.*web-1/).waitFor();
  },

  "a review compares a file by lines, and it stays a file": async (
    page,
    space,
  ) => {
    const lines = Array.from({ length: 40 }, (_, at) => `line ${at};\n`);
    await release(space, {}, { files: { "nginx.conf": btoa(lines.join("")) } });
    const edited = lines.with(30, "né;\n").toSpliced(5, 1).join("");
    await edit(page, space, "nginx.conf", edited);
    await open(page, space, "publish");
    assert.equal(await changedLines(page), "- line 5;\n- line 30;\n+ né;\n");
    assert.match(
      await page.locator(".lines").textContent(),
      /line 8;\n… +line 27;/,
    );
    await publish(page, 2);
    const { items } = await space.send("GET", "/configs/shop/prod?view=full");
    assert.equal(items["nginx.conf"].value, edited);
    assert.equal(items["nginx.conf"].content_type, "application/octet-stream");
  },

  "what is said of a flag agrees with its evaluation": async (page, space) => {
    const flag = {
      state: "ENABLED",
      variants: { on: true, off: false },
      defaultVariant: "off",
    };
    await release(space, {
      half: {
        ...flag,
        targeting: {
          fractional: [
            ["on", 1],
            ["off", 1],
          ],
        },
      },
      wallet: { ...flag, state: "DISABLED" },
    });
    await space.open(page, "flags", "shop", "prod", "half");
    assert.equal(
      await details(page).locator(".sentence").textContent(),
      "varies by user, based on a targeting rule.",
    );
    await space.open(page, "flags", "shop", "prod", "wallet");
    await details(page)
      .getByText("disabled, so clients use the application default")
      .waitFor();
    await details(page)
      .getByRole("button", { name: "Turn on for everyone…" })
      .click();
    await dialog(page).getByRole("button", { name: "Turn on" }).click();
    await details(page).getByText("on for everyone.").waitFor();
    const url = "/configs/shop/prod/ofrep/v1/evaluate/flags/wallet";
    assert.equal((await space.send("POST", url, {})).value, true);
  },

  "a value is edited; invalid JSON stays in the field": async (page, space) => {
    await release(space, { limits: { cpu: 2 } });
    await open(page, space, "values", "limits");
    const [field, save] = [
      details(page).getByLabel("Value of limits"),
      details(page).getByRole("button", { name: "Add to changes" }),
    ];
    await field.fill('{"cpu": 3');
    await details(page).getByText("Invalid JSON").waitFor();
    assert.ok(await save.isDisabled());
    assert.ok(await warnsOfLoss(page));
    assert.equal(await field.inputValue(), '{"cpu": 3');
    await field.fill('{"cpu": 3}');
    await save.click();
    await details(page).getByText("hasn’t been published yet").waitFor();
    assert.deepEqual(await live(space), { limits: { cpu: 2 } });
  },

  "a schema error blocks publishing and names the value": async (
    page,
    space,
  ) => {
    const properties = { "pool.size": { type: "integer", maximum: 100 } };
    await release(space, { "pool.size": 20 }, { schema: { properties } });
    await edit(page, space, "pool.size", "999");
    await open(page, space);
    await page.getByRole("link", { name: "Review 1 change" }).click();
    const item = page.locator(".changes li", { hasText: "pool.size" });
    await item.getByRole("alert").waitFor();
    assert.match(await item.getByRole("alert").textContent(), /100/);
    assert.ok(
      await page
        .getByRole("button", { name: "Fix 1 value first" })
        .isDisabled(),
    );
  },

  "an item keeps its type unless the user changes it": async (page, space) => {
    await release(
      space,
      { debug: true, pin: 1, pool: 5, rate: 2, zip: "a" },
      { secret: ["pin"] },
    );
    for (const [key, text, problem] of [
      ["debug", "False", "Invalid JSON"],
      ["debug", '"false"', "isn’t a JSON boolean"],
      ["debug", "0", "isn’t a JSON boolean"],
      ["pin", '"2"', "isn’t a JSON number"],
      ["pin", "true", "isn’t a JSON number"],
      ["pool", "5O", "Invalid JSON"],
      ["pool", "null", "isn’t a JSON number"],
      ["pool", "auto", "Invalid JSON"],
    ]) {
      await open(page, space, "values", key);
      await details(page).getByLabel(`Value of ${key}`).fill(text);
      await details(page).getByText(problem).waitFor();
      assert.ok(await details(page).getByText("Add to changes").isDisabled());
    }
    await picture(page, "type-change");
    await details(page).getByRole("combobox").selectOption("string");
    await press(details(page), "Add to changes");
    await edit(page, space, "pin", "2");
    await edit(page, space, "rate", "1.0");
    await edit(page, space, "zip", "10001");

    // Deleting a value and adding it again must not bypass the check.
    await open(page, space, "values", "debug");
    await press(details(page), "Delete");
    await open(page, space);
    await press(page, "Add value…");
    await dialog(page).getByLabel("Key").fill("debug");
    await dialog(page).getByLabel("Value").fill("False");
    await dialog(page).getByText("Invalid JSON").waitFor();
    assert.ok(await dialog(page).getByText("Add to changes").isDisabled());
    await dialog(page).getByLabel("Value").fill("false");
    await press(dialog(page), "Add to changes");
    await open(page, space, "publish");
    await publish(page, 2);
    assert.deepEqual(await live(space), {
      debug: false,
      pool: "auto",
      rate: 1,
      zip: "10001",
    });
  },

  "a good release reaches the canaries, then everyone": async (page, space) => {
    const [canary, ...others] = await planRollout(page, space, [
      "web-1",
      "web-2",
      "web-3",
    ]);
    await page.getByLabel("web-1").check();
    await page.getByRole("textbox", { name: "Bake time" }).fill("0s");
    await publish(page, 2);
    await stage(page, "Canaries: web-1").getByText("0 of 1 applied").waitFor();
    await stage(page, "All clients").getByText("Up next").waitFor();
    // A stage can't pass until its clients have sent a keepalive.
    const applyUntil = async (reports, field, value) => {
      const clients = await Promise.all(
        reports.map((report) => report({ version: 2, status: "applied" })),
      );
      await until(`the rollout's ${field} is ${value}`, async () => {
        for (const { session } of clients)
          await space.send("POST", `/sessions/${session}/keepalive`);
        return (
          (await space.send("GET", "/configs/shop/prod/rollout"))[field] ===
          value
        );
      });
      // Reloading is faster than waiting for the next poll.
      await page.reload();
    };
    await applyUntil([canary], "stage", "all");
    await stage(page, "Canaries").getByText("Passed").waitFor();
    await stage(page, "All clients").getByText("1 of 3 applied").waitFor();
    await picture(page, "second-stage");
    await applyUntil([canary, ...others], "state", "completed");
    await page.locator(".row", { hasText: "blue" }).waitFor();
    assert.equal(await stage(page).count(), 0);
    assert.deepEqual(await live(space), { color: "blue" });
  },

  "a bad release rolls back when its canary fails": async (page, space) => {
    const [canary] = await planRollout(page, space, [
      "web-1",
      "web-2",
      "web-3",
    ]);
    await page.getByLabel("web-1").check();
    await publish(page, 2);
    await canary({ version: 2, status: "failed", error: "too blue" });
    await page.reload();
    await page
      .getByText(/Release 2 was rolled back.*web-1: too blue/)
      .waitFor();
    await picture(page, "canary-failed");
    assert.equal(
      (await space.send("GET", "/configs/shop/prod/rollout")).stage,
      "canary",
    );
    assert.deepEqual(await live(space), { color: "red" });
  },

  "canaries are picked by name or prefix, and the rollout can be aborted":
    async (page, space) => {
      const web = Array.from({ length: 10 }, (_, at) => `web-${at + 1}`);
      await planRollout(page, space, [
        ...web,
        "web-1~2",
        "shop-canary-7d9f8-x2k4q",
      ]);
      await page.getByText(/No canaries are selected.*12 clients/).waitFor();
      assert.equal(await choices(page).count(), 8);
      await page.getByLabel("Message (required)").fill("blue, slowly");
      await page.keyboard.press("Enter");
      await canaries(page).fill("shop-*, web-*");
      await page.getByText("Every client is a canary").waitFor();
      await canaries(page).fill("shop-canary-*");
      await page.keyboard.press("Enter");
      assert.ok(await page.getByLabel("x2k4q").isChecked());
      await page.keyboard.press("Tab");
      await page.keyboard.type("web-1");
      assert.deepEqual(await choices(page).allTextContents(), [
        "web-1 · 2 clients",
        "web-10",
      ]);
      for (const key of ["Enter", "Tab", "Space", "Tab", "Space"])
        await page.keyboard.press(key);
      await page
        .getByText("4 of 12 clients will get this release first")
        .waitFor();
      await page.keyboard.press("Space");
      await page
        .getByText("3 of 12 clients will get this release first")
        .waitFor();
      await page.getByLabel("Filter clients").clear();
      await page.getByLabel("Allow restarts").check();
      await picture(page, "plan");
      const request = page.waitForRequest("**/releases");
      await press(page, "Publish release 2");
      assert.deepEqual((await request).postDataJSON().rollout, {
        canaries: ["shop-canary-*", "web-1"],
        bake: "60s",
        max_failures: "0",
        allow_restarts: true,
      });
      await stage(page, "Canaries").getByText("0 of 3 applied").waitFor();
      await page.locator(".rollout").getByText("x2k4q").waitFor();
      await picture(page, "rollout");
      await page.getByRole("button", { name: "Abort…" }).click();
      await dialog(page).getByRole("button", { name: "Abort rollout" }).click();
      await page.locator(".rollout").waitFor({ state: "detached" });
      assert.deepEqual(await live(space), { color: "red" });
    },

  "a release in a rollout is not shown as live, and its rollback says why":
    async (page, space) => {
      await release(space, { attempts: 5 });
      const report = await client(space, "web-1");
      await release(space, { attempts: 2 }, { rollout: {} });
      await open(page, space);
      const value = page.locator(".difference:visible", {
        hasText: "release 2, rolling out",
      });
      await value.waitFor();
      assert.match(await stage(page).textContent(), /^All clients/);
      assert.deepEqual(await value.locator("code").allTextContents(), [
        "5",
        "2",
      ]);
      assert.equal(await value.textContent(), "5 → 2release 2, rolling out");
      await picture(page, "rolling-value");
      await open(page, space, "releases", "2");
      await details(page).getByText("Changes since release 1").waitFor();
      await page
        .locator(".row", { hasText: "2 rolling out" })
        .waitFor({ state: "attached" });
      assert.deepEqual(
        await details(page).getByRole("button").allTextContents(),
        ["Promote…", "Abort…"],
      );
      await report({ version: 2, status: "failed", error: "too few" });
      await open(page, space);
      await page
        .getByText(
          /Release 2 was rolled back\. Release 1 is live.*web-1.*too few/,
        )
        .waitFor();
      await picture(page, "rolled-back");
    },

  "releases that were never live are marked, and rolling back to one warns":
    async (page, space) => {
      await release(space, { size: 1 });
      await client(space, "web-1");
      for (const size of [2, 3, 4, 5]) {
        await release(space, { size }, size === 4 ? {} : { rollout: {} });
        if (size !== 4)
          await space.send(
            "POST",
            `/configs/shop/prod/rollout/abort?version=${size}`,
          );
      }
      await open(page, space, "releases");
      const links = page.locator(".row:has(b) a");
      await links.first().waitFor();
      assert.deepEqual(await links.allTextContents(), [
        "5 never live",
        "4 live",
        "3 never live",
        "2 never live",
        "1 ",
      ]);
      await picture(page, "never-live");
      await links.nth(2).click();
      await press(details(page), "Roll back to release 3…");
      await dialog(page).getByText("Release 3 was never live").waitFor();
      await picture(page, "never-live-rollback");
    },

  "rolling back shows the difference first": async (page, space) => {
    await release(space, { colour: "red", size: 1 });
    await release(space, { colour: "blue" }, { message: "second" });
    await open(page, space, "releases");
    await page.locator(".row", { hasText: "second" }).getByRole("link").click();
    await details(page)
      .getByRole("button", { name: "Roll back to release 1…" })
      .click();
    await dialog(page).locator(".changes").waitFor();
    assert.equal(await dialog(page).locator(".changes li").count(), 1);
    assert.deepEqual(
      [
        await dialog(page).locator("del").textContent(),
        await dialog(page).locator("ins").textContent(),
      ],
      ["blue", "red"],
    );
    await dialog(page)
      .getByRole("button", { name: "Roll back", exact: true })
      .click();
    await page
      .locator(".row", { hasText: "Roll back to release 1" })
      .getByText("live")
      .waitFor();
    assert.deepEqual(await live(space), { colour: "red", size: 1 });
    await open(page, space, "releases", "3");
    await details(page).getByText("Changes since release 2").waitFor();
    assert.equal(
      await details(page).getByRole("button").count(),
      0,
      "no way leads back to what was just taken back",
    );
  },

  "a flag is turned off, and other edits stay unpublished": async (
    page,
    space,
  ) => {
    const flag = {
      state: "ENABLED",
      variants: { on: true, off: false },
      defaultVariant: "on",
    };
    await release(space, { "new-checkout": flag, size: 1 });
    await edit(page, space, "size", "2");
    await space.open(page, "flags");
    await page
      .locator(".row", { hasText: "new-checkout" })
      .getByRole("link")
      .click();
    await details(page)
      .getByRole("button", { name: "Turn off for everyone…" })
      .click();
    await dialog(page).getByRole("button", { name: "Turn off" }).click();
    await details(page).getByText("off for everyone.").waitFor();
    const off = { ...flag, defaultVariant: "off" };
    assert.deepEqual(await live(space), { "new-checkout": off, size: 1 });
    await details(page).getByRole("button", { name: "Evaluate" }).click();
    await details(page).getByText("false (variant: off,").waitFor();
    await open(page, space, "publish");
    await publish(page, 3);
    assert.deepEqual(await live(space), { "new-checkout": off, size: 2 });
  },

  "a plain boolean is a flag, and stays a boolean": async (page, space) => {
    await release(space, { dark: true });
    await space.open(page, "flags");
    await page.locator(".row", { hasText: "dark" }).getByRole("link").click();
    await details(page)
      .getByRole("button", { name: "Turn off for everyone…" })
      .click();
    await dialog(page).getByRole("button", { name: "Turn off" }).click();
    await details(page).getByText("off for everyone.").waitFor();
    assert.deepEqual(await live(space), { dark: false });
  },
};

export const exposedSecretChecks = {
  "an exposed value becomes a secret only on request": async (page, space) => {
    await release(space, { pin: "swordfish", pool: 5 });
    await release(space, { pin: null });
    await open(page, space);
    await press(page, "Add value…");
    await dialog(page).getByLabel("Key").fill("pin");
    await dialog(page).getByLabel("Value").fill("swordfish");
    await dialog(page).getByLabel("Store as a secret").check();
    await press(dialog(page), "Add to changes");
    await open(page, space, "publish");
    await page.getByText("Encrypting pin won’t hide the value").waitFor();
    await picture(page, "exposed-secret");
    assert.deepEqual(await audit(page), []);
    await page.getByLabel("Publish the exposed value anyway").check();
    await publish(page, 3);
    const { secrets } = await space.send("GET", "/configs/shop/prod");
    assert.deepEqual(secrets, ["pin"]);
  },
};

export const rejectedRolloutChecks = {
  "a misspelled canary shows the server's error and keeps the edits": async (
    page,
    space,
  ) => {
    await planRollout(page, space, ["shop-canary-1", "web-1", "web-2"]);
    await page.getByLabel("Message (required)").fill("blue, slowly");
    for (const [pattern, status] of [
      ["web-1~2", 400],
      ["shop-canry-*", 409],
    ]) {
      await canaries(page).fill(`web-1, ${pattern}`);
      await page.getByRole("status").getByText(pattern).waitFor();
      const [response] = await Promise.all([
        page.waitForResponse("**/releases"),
        press(page, "Publish release 2"),
      ]);
      assert.equal(response.status(), status);
      const { detail } = await response.json();
      await page
        .locator(".publish")
        .getByRole("alert")
        .getByText(detail)
        .waitFor();
      assert.equal(await canaries(page).inputValue(), `web-1, ${pattern}`);
    }
    await picture(page, "misspelled");
    await canaries(page).fill("shop-canary-*");
    assert.equal(await page.getByRole("alert").count(), 0);
    await press(page, "Publish release 2");
    await stage(page, "Canaries: shop-canary-*").waitFor();
    const { message, values } = await space.send(
      "GET",
      "/configs/shop/prod/releases/2",
    );
    assert.deepEqual([message, values], ["blue, slowly", { color: "blue" }]);
  },

  "a rejection is shown even after leaving the review": async (page, space) => {
    await planRollout(page, space, []);
    await page.getByRole("radio", { name: "Roll out" }).check();
    await page.getByLabel("Message (required)").fill("blue, slowly");
    const resume = await delay(page, "**/releases", "POST");
    await press(page, "Publish release 2");
    await page.getByRole("link", { name: "Back to values" }).click();
    resume();
    await page.locator(".toasts .bad").waitFor();
  },

  "a rollout can't start without clients": async (page, space) => {
    await planRollout(page, space, []);
    await page.getByText("No clients are connected.").waitFor();
    await page.getByRole("radio", { name: "Roll out" }).check();
    await page.getByText("a rollout can’t start").waitFor();
    await page.getByLabel("Message (required)").fill("blue, slowly");
    await press(page, "Publish release 2");
    await page.locator(".publish").getByRole("alert").waitFor();
    await picture(page, "no-clients");
    await page.getByLabel("Publish to all clients").check();
    await publish(page, 2);
    assert.deepEqual(await live(space), { color: "blue" });
  },
};

export const failoverChecks = {
  "a rollout continues across a leader change": async (page, space) => {
    const leader = async () =>
      (await send("GET", "/v1/cluster")).members.find(
        ({ role }) => role === "leader",
      )?.name;
    // The console and our requests go to n1, so it has to survive.
    if ((await leader()) === "n1") {
      await control("stop", "n1");
      await control("start", "n1");
    }
    await until("another member leads", async () =>
      /n[23]/.test(await leader()),
    );
    const reports = await planRollout(page, space, ["web-1", "web-2"]);
    await page.getByLabel("web-1").check();
    await page.getByRole("textbox", { name: "Bake time" }).fill("0s");
    await publish(page, 2);
    await stage(page, "Canaries").getByText("0 of 1 applied").waitFor();
    const killed = await leader();
    await control("kill", killed);
    try {
      await until(
        "there's a new leader",
        async () => ![killed, undefined].includes(await leader()),
      );
      const { session } = await reports[0]({ version: 2, status: "applied" });
      await until("the canary stage passes", async () => {
        await space.send("POST", `/sessions/${session}/keepalive`);
        return stage(page, "Canaries").getByText("Passed").isVisible();
      });
      await press(page, "Promote…");
      await press(dialog(page), "Promote release");
      await page.locator(".rollout").waitFor({ state: "detached" });
      assert.deepEqual(await live(space), { color: "blue" });
    } finally {
      await control("start", killed);
    }
  },
};
