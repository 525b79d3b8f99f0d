// Tests that typed work is never lost silently.
import assert from "node:assert/strict";
import {
  beginAdding,
  client,
  delay,
  details,
  dialog,
  edit,
  key,
  live,
  open,
  press,
  publish,
  release,
} from "./steps.mjs";

export const checks = {
  "a dialog with typed text only closes through its buttons": async (
    page,
    space,
  ) => {
    await space.open(page, "locks");
    await space.open(page, "keys", `/${space.name}/kv/`);
    await press(page, "Add key…");
    await dialog(page).getByRole("heading").hover();
    await page.mouse.down();
    await page.mouse.move(5, 5);
    await page.mouse.up();
    await dialog(page).getByLabel("Value").fill("an hour's work");
    await page.mouse.click(5, 5);
    for (const name of ["Escape", "Escape", "Escape", "Control+k"])
      await page.keyboard.press(name);
    await page.goBack();
    await dialog(page).getByText("select Cancel").waitFor();
    assert.equal(
      await dialog(page).getByLabel("Value").inputValue(),
      "an hour's work",
    );
    await press(dialog(page), "Cancel");
    await dialog(page).waitFor({ state: "detached" });
  },

  "text typed during a save is kept": async (page, space) => {
    const greeting = key(space, "greeting");
    await greeting.put("one");
    await greeting.open(page);
    const field = details(page).getByLabel("Value");
    const resume = await delay(page, "**/v1/kv/*", "PUT");
    await field.fill("two");
    await press(details(page), "Save");
    await field.fill("three");
    resume();
    await details(page).getByText("Previous versions").waitFor();
    assert.equal(await field.inputValue(), "three");
    await press(details(page), "Save");
    await details(page).locator(".versions").getByText("two").waitFor();
    assert.equal(await greeting.get(), "three");
  },

  "text outlives a deleted key, and can recreate it": async (page, space) => {
    const greeting = key(space, "greeting");
    await greeting.put("one");
    await greeting.open(page);
    await details(page).getByLabel("Value").fill("mine");
    await greeting.remove();
    await details(page).getByText("deleted while you were editing").waitFor();
    await press(details(page), "Save");
    await page.getByText("Saved /").waitFor();
    assert.equal(await greeting.get(), "mine");
  },

  "typing continues while someone else publishes or deletes the value": async (
    page,
    space,
  ) => {
    await release(space, { note: "a", size: 1 });
    await open(page, space, "values", "note");
    const field = details(page).getByLabel("Value of note");
    await field.fill("mine");
    await release(space, { note: null });
    await details(page).getByText("Someone else deleted this value").waitFor();
    await page.keyboard.type("!");
    assert.equal(await field.inputValue(), "mine!");
  },

  "a dialog and the review keep the focus when someone else publishes": async (
    page,
    space,
  ) => {
    await release(space, { size: 1 });
    const typeThroughRelease = async (field, version) => {
      await field.fill("a");
      const resume = await delay(
        page,
        `**/releases/${version}?view=full`,
        "GET",
      );
      await release(space, { size: version });
      await page.locator("[aria-busy]").first().waitFor();
      await page.keyboard.type("b");
      resume();
      await page.locator("[aria-busy]").first().waitFor({ state: "detached" });
      await page.keyboard.type("c");
      assert.equal(await field.inputValue(), "abc");
    };
    await open(page, space);
    await beginAdding(page, "note", "");
    await typeThroughRelease(dialog(page).getByLabel("Value"), 2);
    await press(dialog(page), "Add to changes");
    await open(page, space, "publish");
    await typeThroughRelease(page.getByLabel("Message (required)"), 3);
  },

  "text with a pasted control character can still be edited": async (
    page,
    space,
  ) => {
    const log = key(space, "log");
    await log.put("one");
    await log.open(page);
    await details(page).getByLabel("Value").fill("two\u001b");
    await page.keyboard.press("Backspace");
    assert.equal(await details(page).getByLabel("Value").inputValue(), "two");
  },

  "the review mentions text that wasn't added": async (page, space) => {
    await release(space, { pool: 5, size: 1 });
    await edit(page, space, "size", "2");
    await open(page, space, "values", "pool");
    await details(page).getByLabel("Value of pool").fill("6");
    await open(page, space, "schema");
    await page.getByLabel("Schema").fill("{}");
    await open(page, space, "publish");
    await page
      .getByText("What you typed for the schema isn’t included")
      .waitFor();
    await page.getByRole("link", { name: "pool" }).click();
    assert.equal(
      await details(page).getByLabel("Value of pool").inputValue(),
      "6",
    );
  },

  "changing a value back during its rollout is a change": async (
    page,
    space,
  ) => {
    await release(space, { color: "blue" });
    await client(space, "web-1");
    await release(space, { color: "red" }, { rollout: {} });
    await edit(page, space, "color", "blue");
    await page.getByRole("link", { name: "Review 1 change" }).click();
    await page.getByLabel("Publish to all clients").check();
    await page.getByLabel("Abort the current rollout").check();
    await publish(page, 3);
    assert.deepEqual(await live(space), { color: "blue" });
    assert.notEqual(
      (await space.send("GET", "/configs/shop/prod/rollout")).state,
      "running",
    );
  },
};
