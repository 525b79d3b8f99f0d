// Tests that the console shows what's stored, and only changes what the user edits.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { picture } from "./browser.mjs";
import { member, send } from "./members.mjs";
import {
  beginAdding,
  details,
  dialog,
  key,
  live,
  open,
  press,
  publish,
  release,
  row,
} from "./steps.mjs";

const BINARY = Buffer.from([0xff, 0x0d, 0x0a, 0x00]);
const upload = (within, buffer) =>
  within.getByLabel("Upload a file").setInputFiles({
    name: "file",
    mimeType: "application/octet-stream",
    buffer,
  });
const valuesText = async (space, env) =>
  (await fetch(`${member}${space.path}/configs/shop/${env}/values`)).text();

// Moves the caret to `at` and presses the keys.
async function typeAt(field, at, ...keys) {
  await field.focus();
  await field.evaluate((node, at) => node.setSelectionRange(at, at), at);
  for (const name of keys) await field.page().keyboard.press(name);
}

async function downloaded(page) {
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    press(details(page), "Download"),
  ]);
  return readFile(await download.path());
}

export const checks = {
  "a new value gets the same type as with `config set`": async (
    page,
    space,
  ) => {
    const texts = [
      "1.10",
      "12e34",
      "89014103211118510720",
      "18446744073709551615",
      "1.0",
      "-0",
      "1e+21",
      "0.00001",
      "007",
      " 5",
      "5",
      "true",
      '"a"',
      "[1.50]",
      "{",
    ];
    await release(space, { first: 1 });
    await open(page, space);
    for (const [at, text] of texts.entries()) {
      await beginAdding(page, `k${at}`, text);
      await press(dialog(page), "Add to changes");
    }
    await open(page, space, "publish");
    await page
      .locator(".changes li", { hasText: "k0 string" })
      .getByText("1.10")
      .waitFor();
    await page
      .locator(".changes li", { hasText: "k13 array" })
      .getByText("[1.5]")
      .waitFor();
    await publish(page, 2);
    await promisify(execFile)(process.env.PROGRAM, [
      "--endpoints",
      member,
      "--namespace",
      space.name,
      "config",
      "set",
      "shop/cli",
      "first=1",
      ...texts.map((text, at) => `k${at}=${text}`),
    ]);
    assert.equal(
      await valuesText(space, "prod"),
      await valuesText(space, "cli"),
    );
  },

  "the picker shows a new value's type, and can change it": async (
    page,
    space,
  ) => {
    await release(space, { first: 1 });
    await open(page, space);
    await beginAdding(page, "zip", "10001");
    const type = dialog(page).getByRole("combobox", { name: "Type" });
    assert.equal(await type.inputValue(), "number");
    await type.selectOption("boolean");
    await dialog(page).getByText("isn’t a JSON boolean").waitFor();
    await type.selectOption("string");
    await picture(page, "add-value");
    await press(dialog(page), "Add to changes");
    await open(page, space, "publish");
    await publish(page, 2);
    assert.equal((await live(space)).zip, "10001");
  },

  "editing a key keeps its line endings and byte order mark": async (
    page,
    space,
  ) => {
    for (const [index, [before, at, keys, after]] of [
      ["a=1\r\nb=2\r\n", 3, ["0"], "a=10\r\nb=2\r\n"],
      ["a\r\nb", 3, ["Enter", "c"], "a\r\nb\r\nc"],
      ["a\r\n\n\r\nb", 3, ["Backspace"], "a\r\n\r\nb"],
      ["a\r\n\n\r\nb", 1, ["Delete"], "a\n\r\nb"],
      ["\ufeff😀\nb\r\n", 5, ["c"], "\ufeff😀\nbc\r\n"],
    ].entries()) {
      const stored = key(space, `k${index}`);
      await stored.put(before);
      await stored.open(page);
      await details(page)
        .getByText(`kv/k${index}`, { exact: false })
        .first()
        .waitFor();
      await typeAt(details(page).getByLabel("Value"), at, ...keys);
      await press(details(page), "Save");
      await page.getByText(`Saved /${space.name}/kv/k${index}.`).waitFor();
      assert.equal(await stored.get(), after);
    }
  },

  "editing a string or file item keeps its line endings": async (
    page,
    space,
  ) => {
    await release(
      space,
      { text: "a\r\nb\r\n" },
      { files: { file: btoa("a\r\nb\r\n") } },
    );
    for (const name of ["text", "file"]) {
      await open(page, space, "values", name);
      await typeAt(details(page).getByLabel(`Value of ${name}`), 1, "x");
      await press(details(page), "Add to changes");
    }
    await open(page, space, "publish");
    await publish(page, 2);
    const { items } = await space.send("GET", "/configs/shop/prod?view=full");
    assert.deepEqual(
      [items.text.value, items.file.value],
      ["ax\r\nb\r\n", "ax\r\nb\r\n"],
    );
  },

  "a binary key is labeled, downloaded, and replaced": async (page, space) => {
    const stored = key(space, "blob");
    const validUtf8 = Buffer.from([1, 0x0d, 2]);
    await stored.put(BINARY);
    await stored.open(page);
    await row(page, "4 B of binary data").waitFor();
    assert.deepEqual(await downloaded(page), BINARY);
    await picture(page, "binary-key");
    await upload(details(page), validUtf8);
    await details(page).getByText("3 B of binary data").waitFor();
    assert.equal(await details(page).locator("textarea").count(), 0);
    await press(details(page), "Save");
    await page.getByText("Saved /").waitFor();
    assert.deepEqual(await stored.bytes(), validUtf8);
  },

  "a binary item is uploaded and downloaded": async (page, space) => {
    await release(space, { first: 1 });
    await open(page, space);
    await beginAdding(page, "keystore", "");
    await upload(dialog(page), BINARY);
    await dialog(page).getByText("4 B of binary data").waitFor();
    await press(dialog(page), "Add to changes");
    await open(page, space, "publish");
    await publish(page, 2);
    await page.reload();
    await row(page, "4 B of binary data").getByRole("link").click();
    assert.deepEqual(await downloaded(page), BINARY);
  },

  "a key whose name isn't UTF-8 is opened and deleted": async (page, space) => {
    const folder = `/${space.name}/kv/`;
    const prefix = encodeURIComponent(folder);
    for (const name of ["%FF/%FE", "%EF%BF%BD/%EF%BF%BD"])
      await send("PUT", `/v1/kv/${prefix}${name}`, name, {});
    await space.open(page, "keys", folder);
    for (const name of ["\\xFF/", "\\xFE"])
      await row(page, name).getByRole("link").click();
    await page.reload();
    assert.equal(
      await details(page).getByLabel("Value").inputValue(),
      "%FF/%FE",
    );
    await press(details(page), "Delete");
    await details(page).getByText("no longer exists").waitFor();
    const { items } = await send("GET", `/v1/kv?prefix=${prefix}`);
    assert.deepEqual(
      items.map((item) => item.key),
      [`${folder}\ufffd/\ufffd`],
    );
  },

  "counters and lock metadata keep their digits": async (page, space) => {
    await space.send("PUT", "/counters/ids", '{"value":9007199254740993}');
    await space.send(
      "POST",
      "/locks/job/claims",
      '{"ttl":"5m","meta":{"id":9007199254740993}}',
    );
    await space.open(page, "queues", "counters/ids");
    for (const part of [row(page, "ids"), details(page)])
      await part.getByText("9,007,199,254,740,993").waitFor();
    await space.open(page, "locks", "job");
    await details(page).getByText("id: 9007199254740993").waitFor();
  },

  "an empty limit isn't saved as 0": async (page, space) => {
    await space.send("PUT", "/semaphores/workers", { limit: 3 });
    await space.open(page, "queues", "semaphores/workers");
    await press(details(page), "Change limit…");
    await dialog(page).getByLabel("Limit").clear();
    await page.keyboard.press("Enter");
    await dialog(page).locator("input:invalid").waitFor();
    assert.equal((await space.send("GET", "/semaphores/workers")).limit, 3);
  },

  "a recipe's keys can only be deleted, after a warning": async (
    page,
    space,
  ) => {
    const folder = `/${space.name}/locks/m1/`;
    await space.open(page, "keys", `/${space.name}/`);
    await press(page, "Add key…");
    await dialog(page).getByLabel("Key").fill(`${folder}note`);
    await dialog(page).getByText("you can’t add one here").waitFor();
    assert.ok(
      await dialog(page).getByRole("button", { name: "Add key" }).isDisabled(),
    );
    await press(dialog(page), "Cancel");
    await send("PUT", `/v1/kv/${encodeURIComponent(`${folder}note`)}`, "x", {});
    await space.open(page, "locks", "m1");
    await details(page).getByRole("link", { name: "Find the key" }).click();
    await row(page, "note").getByRole("link").click();
    assert.ok(!(await details(page).getByLabel("Value").isEditable()));
    await press(details(page), "Delete…");
    await dialog(page).getByText("could take a lock away").waitFor();
    await press(dialog(page), "Delete key");
    await details(page).getByText("no longer exists").waitFor();
    assert.equal((await space.send("GET", "/locks/m1")).state, "free");
  },
};
