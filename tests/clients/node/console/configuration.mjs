// Tests of configurations and flags in the console, from an edit to a rollback.
import assert from "node:assert/strict";
import { member } from "./members.mjs";

const details = (page) => page.getByRole("complementary", { name: "Details" });
const dialog = (page) => page.getByRole("dialog");
const draft = async (space) =>
  (await space.send("GET", "/configs/shop/prod/draft")).values;
const live = (space) => space.send("GET", "/configs/shop/prod/values");

async function release(space, values, message = "first") {
  await space.send("PATCH", "/configs/shop/prod/draft", values);
  return space.send("POST", "/configs/shop/prod/releases", { message });
}

async function publish(page, version) {
  await page.getByLabel("Message").fill("from the console");
  await page
    .getByRole("button", { name: `Publish release ${version}` })
    .click();
  await page.getByText("Published.", { exact: true }).waitFor();
}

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
    await page.getByRole("link", { name: "Review 1 change" }).click();
    await publish(page, 1);
    assert.deepEqual(await live(space), { pool: 5 });
  },

  "a release that outgrows 64 KiB has a warning": async (page, space) => {
    await release(space, { text: "x".repeat(63_000) });
    const more = "x".repeat(3000);
    await space.send("PATCH", "/configs/shop/prod/draft", { more });
    await space.open(page, "configuration", "shop", "prod", "publish");
    await publish(page, 2);
    const done = page.getByText("Published.", { exact: true });
    await done.waitFor({ state: "hidden" });
    await page.getByText("can exceed 64 KiB").waitFor();
  },

  "a value shows when it changed, before its release is known": async (
    page,
    space,
  ) => {
    const change = (changes) =>
      space.send("POST", "/configs/shop/prod/releases", { changes });
    await change({ pool: 5 });
    let load;
    const isLoading = new Promise((resolve) => (load = resolve));
    await page.route(/\/releases\/1\/diff$/, (route) =>
      isLoading.then(() => route.continue()),
    );
    await space.open(page, "configuration", "shop", "prod", "values", "pool");
    await details(page).getByText(/ago$/).waitFor();
    load();
    await details(page).getByText("release 1").waitFor();
    await change({ pool: 6 });
    await details(page).getByText("release 2").waitFor();
  },

  "an edit keeps the other numbers of a value exact": async (page, space) => {
    const values = '{"job":{"id":1234567890123456789,"rate":1.0,"retries":3}}';
    await release(space, values);
    await space.open(page, "configuration", "shop", "prod", "values", "job");
    const field = details(page).getByLabel("Value of job");
    await field.fill((await field.inputValue()).replace(": 3", ": 4"));
    await details(page).getByRole("button", { name: "Save to draft" }).click();
    await details(page).getByText("not published yet").waitFor();
    await space.open(page, "configuration", "shop", "prod", "publish");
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
    await space.send("PUT", "/configs/shop/prod/schema", { minProperties: 1 });
    await release(space, { pool: 5 });
    await space.send("PUT", "/configs/shop/prod/schema", {});
    await space.open(page, "configuration", "shop", "prod");
    await page.getByRole("link", { name: "Review 1 change" }).click();
    assert.match(await changedLines(page), /^- +"minProperties": 1$/m);
    await publish(page, 2);
    await space.open(page, "configuration", "shop", "prod", "releases", "2");
    await details(page)
      .getByRole("button", { name: "Roll back to release 1…" })
      .click();
    assert.match(await changedLines(dialog(page)), /^\+ +"minProperties": 1$/m);
  },

  "a step that times out names its silent clients": async (page, space) => {
    await release(space, { size: 1 });
    const { id } = await space.send("POST", "/sessions", { ttl: "10m" });
    await space.send("PUT", "/configs/shop/prod/clients/web-1", {
      session: id,
      version: 1,
      status: "applied",
    });
    const steps = [{ percent: 100, bake: "0s", timeout: "5ms" }];
    await space.send("POST", "/configs/shop/prod/releases", {
      changes: { size: 2 },
      rollout: { steps, on_failure: "rollback" },
    });
    await space.open(page, "configuration", "shop", "prod");
    await page.getByText("timed out without a result from web-1.").waitFor();
  },

  "a review compares a file by lines": async (page, space) => {
    const lines = Array.from({ length: 40 }, (_, at) => `line ${at};\n`);
    await release(space, { "nginx.conf": lines.join("") });
    const edited = lines.with(30, "new;\n").toSpliced(5, 1).join("");
    await space.send("PATCH", "/configs/shop/prod/draft", {
      "nginx.conf": edited,
    });
    await space.open(page, "configuration", "shop", "prod", "publish");
    assert.equal(await changedLines(page), "- line 5;\n- line 30;\n+ new;\n");
    assert.match(
      await page.locator(".lines").textContent(),
      /line 8;\n… +line 27;/,
    );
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
      "its rule decides for each user.",
    );
    await space.open(page, "flags", "shop", "prod", "wallet");
    await details(page).getByText("disabled: the program’s own").waitFor();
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
    await space.open(page, "configuration", "shop", "prod", "values", "limits");
    const [field, save] = [
      details(page).getByLabel("Value of limits"),
      details(page).getByRole("button", { name: "Save to draft" }),
    ];
    await field.fill('{"cpu": 3');
    await details(page).getByText("Not valid JSON").waitFor();
    assert.ok(await save.isDisabled());
    assert.equal(await field.inputValue(), '{"cpu": 3');
    await field.fill('{"cpu": 3}');
    await save.click();
    await details(page).getByText("not published yet").waitFor();
    assert.deepEqual(
      [await draft(space), await live(space)],
      [{ limits: { cpu: 3 } }, { limits: { cpu: 2 } }],
    );
  },

  "a schema error blocks publishing and names the value": async (
    page,
    space,
  ) => {
    await space.send(
      "PUT",
      "/configs/shop/prod/schema",
      { properties: { "pool.size": { type: "integer", maximum: 100 } } },
      { "content-type": "application/schema+json" },
    );
    await release(space, { "pool.size": 20 });
    await space.send("PATCH", "/configs/shop/prod/draft", { "pool.size": 999 });
    await space.open(page, "configuration", "shop", "prod");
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

  "a release goes out in steps, is paused, resumed and aborted": async (
    page,
    space,
  ) => {
    await release(space, { colour: "red" });
    const sessions = await Promise.all(
      ["a", "b", "c", "d"].map((name) => space.session(name)),
    );
    const report = (version) =>
      Promise.all(
        sessions.map((session, at) =>
          space.send("PUT", `/configs/shop/prod/clients/web-${at}`, {
            session,
            version,
            status: "applied",
          }),
        ),
      );
    await report(1);
    await space.send("PATCH", "/configs/shop/prod/draft", { colour: "blue" });
    await space.open(page, "configuration", "shop", "prod", "publish");
    await page.getByText("Percent of 4 clients").waitFor();
    await page.getByLabel("Message").fill("blue, slowly");
    await page.getByRole("button", { name: "Publish release 2" }).click();
    await page.getByText("is rolling out").waitFor();
    await page.getByRole("button", { name: "Pause" }).click();
    await page.getByText("is paused").waitFor();
    await page.getByRole("button", { name: "Resume" }).click();
    await page.getByText("is rolling out").waitFor();
    await page.getByRole("button", { name: "Abort…" }).click();
    await dialog(page)
      .getByRole("button", { name: "Abort the rollout" })
      .click();
    await page.locator(".rollout").waitFor({ state: "detached" });
    // The next release does not contain the value that the rollback removed.
    assert.deepEqual(
      [await draft(space), await live(space)],
      [{ colour: "red" }, { colour: "red" }],
    );
  },

  "a halted release is not shown as live, and can be resumed, released to all or aborted":
    async (page, space) => {
      await release(space, { attempts: 5 });
      const session = await space.session("web-1"),
        report = (body) =>
          space.send("PUT", "/configs/shop/prod/clients/web-1", {
            session,
            ...body,
          });
      await report({ version: 1, status: "applied" });
      const rollout = {
        on_failure: "halt",
        steps: [{ percent: 100, min_acks: 1 }],
      };
      await space.send("POST", "/configs/shop/prod/releases", {
        message: "fewer",
        changes: { attempts: 2 },
        rollout,
      });
      await report({ version: 2, status: "failed", error: "too few" });
      await space.open(page, "configuration", "shop", "prod");
      const value = page.locator(".difference:visible", {
        hasText: "release 2, halted",
      });
      await value.waitFor();
      assert.deepEqual(await value.locator("code").allTextContents(), [
        "5",
        "2",
      ]);
      await space.open(page, "configuration", "shop", "prod", "releases", "2");
      await details(page).getByText("Changes since release 1").waitFor();
      assert.deepEqual(
        await details(page).getByRole("button").allTextContents(),
        ["Resume", "Release to all…", "Abort…"],
      );
    },

  "rolling back shows the difference first": async (page, space) => {
    await release(space, { colour: "red", size: 1 });
    await release(space, { colour: "blue" }, "second");
    await space.open(page, "configuration", "shop", "prod", "releases");
    await page.locator(".row", { hasText: "second" }).getByRole("link").click();
    await details(page)
      .getByRole("button", { name: "Roll back to release 1…" })
      .click();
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
    await space.open(page, "configuration", "shop", "prod", "releases", "3");
    await details(page).getByText("Changes since release 2").waitFor();
    assert.equal(
      await details(page).getByRole("button").count(),
      0,
      "no way leads back to what was just taken back",
    );
  },

  "a flag is turned off, and other edits of the draft stay unpublished": async (
    page,
    space,
  ) => {
    const flag = {
      state: "ENABLED",
      variants: { on: true, off: false },
      defaultVariant: "on",
    };
    await release(space, { "new-checkout": flag, size: 1 });
    await space.send("PATCH", "/configs/shop/prod/draft", { size: 2 });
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
    assert.deepEqual(
      [await live(space), await draft(space)],
      [
        { "new-checkout": off, size: 1 },
        { "new-checkout": off, size: 2 },
      ],
    );
    await details(page).getByRole("button", { name: "Evaluate" }).click();
    await details(page).getByText("false off").waitFor();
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
