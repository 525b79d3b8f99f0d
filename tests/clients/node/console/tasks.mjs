// Tests the less common configuration tasks, and that errors say what to fix.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { picture } from "./browser.mjs";
import {
  beginAdding,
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
} from "./steps.mjs";

export const checks = {
  "a flag is created, and its fourth variant can be chosen": async (
    page,
    space,
  ) => {
    const variants = { a: 1, b: 2, c: 3, d: 4 };
    await release(space, { size: { ...FLAG, variants, defaultVariant: "d" } });
    await space.open(page, "flags", "shop", "prod", "size");
    await press(details(page), "Set to variant “a” for everyone…");
    await press(dialog(page), "Set to variant “a”");
    await details(page).getByText("variant “a” for everyone.").waitFor();
    await press(page, "New flag…");
    await dialog(page).getByLabel("Name").fill("size");
    await dialog(page).getByText("already exists").waitFor();
    await dialog(page).getByLabel("Name").fill("dark");
    await press(dialog(page), "Create flag");
    await page.getByText("Flag created.").waitFor();
    assert.deepEqual(await live(space), {
      dark: { ...FLAG, defaultVariant: "off" },
      size: { ...FLAG, variants, defaultVariant: "a" },
    });
  },

  "any two releases can be compared": async (page, space) => {
    for (const size of [10, 20, 30]) await release(space, { size });
    await open(page, space, "releases", "3");
    await details(page).getByText("20 → 30").waitFor();
    await details(page).getByLabel("Compare with").selectOption("1");
    await details(page).getByText("10 → 30").waitFor();
    await picture(page, "compare");
  },

  "an existing value is made secret": async (page, space) => {
    await release(space, { pin: "old" });
    await open(page, space, "values", "pin");
    await details(page).getByLabel("Value of pin").fill("new");
    await details(page).getByLabel("Store as a secret").check();
    await press(details(page), "Add to changes");
    await open(page, space, "publish");
    await publish(page, 2);
    assert.deepEqual(await live(space), {});
    assert.deepEqual(
      await space.send("GET", "/configs/shop/prod/values?secrets=reveal"),
      { pin: "new" },
    );
  },

  "a second spelling of a key can be added": async (page, space) => {
    await release(space, { "max-size": 1 });
    await open(page, space);
    await beginAdding(page, "maxSize", "2");
    await press(dialog(page), "Add to changes");
    await open(page, space, "publish");
    await press(page, "Keep max-size as well");
    await publish(page, 2);
    assert.deepEqual(await live(space), { "max-size": 1, maxSize: 2 });
  },

  "errors name their cause": async (page, space) => {
    const schema = {
      properties: { db: { properties: { pool: { type: "integer" } } } },
    };
    await release(space, { db: { pool: 1 }, dark: FLAG }, { schema });
    await edit(page, space, "db", '{"pool": "many"}');
    await open(page, space, "publish");
    await page.getByRole("alert").getByText("db › pool").waitFor();

    await space.open(page, "flags", "shop", "prod", "dark");
    await details(page)
      .getByLabel("Evaluation context")
      .fill('{"targetingKey":5}');
    await press(details(page), "Evaluate");
    await details(page).getByText("targetingKey must be a string").waitFor();

    await key(space, "color").put("red");
    await space.open(page, "keys", `/${space.name}/kv/`);
    await press(page, "Add key…");
    await page.keyboard.press("End");
    await page.keyboard.type("color\n");
    await dialog(page).getByText("This key already exists.").waitFor();
  },

  "invalid names are rejected as they're typed": async (page, space) => {
    await space.open(page, "configuration");
    await press(page, "New configuration…");
    const isValid = async (label, text) => {
      await dialog(page).getByLabel(label).fill(text);
      return dialog(page)
        .getByLabel(label)
        .evaluate((input) => input.validity.valid);
    };
    assert.deepEqual(
      [
        await isValid("Application", "my shop"),
        await isValid("Application", "my-shop"),
      ],
      [false, true],
    );
    await press(dialog(page), "Cancel");
    await page.locator(".namespace select").selectOption("");
    assert.deepEqual(
      [await isValid("Namespace", "a/b"), await isValid("Namespace", "a.b")],
      [false, true],
    );
  },

  "the etcdctl command keeps a lock's name as one word": async (
    page,
    space,
  ) => {
    const name = "it's $(echo a) lock";
    await space.claim(name, await space.session("billing-7"));
    await space.open(page, "locks", name);
    const command = await details(page)
      .getByText(/^etcdctl lock/)
      .textContent();
    const word = execFileSync("sh", [
      "-c",
      `etcdctl() { printf %s "$2"; }; ${command}`,
    ]);
    assert.equal(String(word), `/${space.name}/locks/${name}`);
  },
};
