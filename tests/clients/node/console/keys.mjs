// Tests viewing and editing keys in the console.
import assert from "node:assert/strict";
import { send } from "./members.mjs";
import { details, key } from "./steps.mjs";

export const checks = {
  "the page opens at plain keys rather than internal records": async (
    page,
    space,
  ) => {
    const name = `hello-${space.name}`;
    await send("PUT", `/v1/kv/${name}`, "world", {});
    await space.session("billing-7");
    await space.open(page, "keys");
    await page.locator(".row", { hasText: name }).waitFor();
    const internal = page.locator(".row", { hasText: "_sessions" });
    assert.equal(await internal.count(), 0);
  },

  "a key changed meanwhile: the conflict is shown, and nothing is lost": async (
    page,
    space,
  ) => {
    const greeting = key(space, "greeting");
    await greeting.put("hello");
    await greeting.open(page);
    const field = details(page).getByLabel("Value");
    await field.fill("good morning");
    await greeting.put("hola");
    await details(page).getByRole("alert").waitFor();
    assert.match(await details(page).getByRole("alert").textContent(), /hola/);
    assert.equal(await field.inputValue(), "good morning");
    assert.equal(await greeting.get(), "hola");
    await details(page).getByRole("button", { name: "Overwrite" }).click();
    await page.getByRole("status").getByText("Saved /").waitFor();
    assert.equal(await greeting.get(), "good morning");
  },

  "a deleted key comes back": async (page, space) => {
    const greeting = key(space, "greeting");
    await greeting.put("hello");
    await greeting.open(page);
    await details(page).getByRole("button", { name: "Delete" }).click();
    await details(page).getByText("This key no longer exists.").waitFor();
    await page.getByRole("button", { name: "Undo" }).click();
    await details(page).getByLabel("Value").waitFor();
    assert.equal(await greeting.get(), "hello");
  },

  "earlier values are there, up to the compaction": async (page, space) => {
    const greeting = key(space, "greeting");
    const written = [];
    for (const value of ["one", "two", "three", "four"])
      written.push((await greeting.put(value)).mod_revision);
    await send("POST", "/v3/kv/compaction", {
      revision: written[1],
      physical: true,
    });
    await greeting.open(page);
    const old = details(page).locator(".versions li");
    await old.getByText("Older versions were removed by compaction.").waitFor();
    assert.deepEqual(await old.locator("code:nth-child(2)").allTextContents(), [
      "three",
      "two",
    ]);
    await old.getByRole("button", { name: "Use this value" }).last().click();
    assert.equal(await details(page).getByLabel("Value").inputValue(), "two");
  },
};
