// Tests of Swagger UI at /docs.
import assert from "node:assert/strict";
import { member, send } from "./members.mjs";

const claim = (page) => page.locator("#operations-locks-createLockClaim");

// Opens the operation that takes the lock `backup`, in the namespace `space`.
export async function fillInClaim(page, space) {
  await page.locator("#servers").selectOption("/v1/ns/{ns}");
  await page.locator("input[data-variable=ns]").fill(space.name);
  await page.getByRole("searchbox").fill("lock");
  await page.locator("#operations-kv-putKey").waitFor({ state: "detached" });
  await claim(page).locator(".opblock-summary-method").click();
  await claim(page).locator("textarea", { hasText: "ttl" }).waitFor();
}

// Sends the claim. Returns the status, once the page shows it.
export async function execute(page) {
  const [response] = await Promise.all([
    page.waitForResponse("**/locks/backup/claims"),
    claim(page).getByRole("button", { name: "Execute" }).click(),
  ]);
  await claim(page)
    .locator(".live-responses-table .response-col_status")
    .getByText(String(response.status()))
    .waitFor();
  return response.status();
}

export async function authorize(page, token) {
  await page.getByRole("button", { name: "Authorize", exact: true }).click();
  const dialog = page.locator(".modal-ux");
  await dialog.getByRole("textbox").fill(token);
  await dialog.getByRole("button", { name: "Apply credentials" }).click();
  await dialog.getByText("Close", { exact: true }).click();
}

export const checks = {
  "/docs shows the introduction, groups, schemas and events": async (
    page,
    space,
  ) => {
    const { tags } = await send("GET", "/openapi.json");
    await space.open(page, "locks");
    const menu = page.getByRole("button", { name: "More" });
    if (await menu.isVisible()) await menu.click();
    await page.getByRole("link", { name: "API reference" }).click();
    await page.getByText("Distributed locks, leader election").waitFor();
    const shown = await page.locator(".opblock-tag > a").allInnerTexts();
    assert.deepEqual(shown.slice(0, 3), [
      "locks",
      "elections",
      "configuration",
    ]);
    assert.deepEqual(shown.sort(), tags.map(({ name }) => name).sort());
    const { y } = await page.locator(".opblock").first().boundingBox();
    assert.ok(
      y < page.viewportSize().height,
      "the first screen has no operation",
    );

    await page
      .locator("#operations-locks-followLock .opblock-summary-method")
      .click();
    await page.getByRole("cell", { name: "LockHeld", exact: true }).waitFor();

    const schemas = page.locator(".models");
    await schemas.getByRole("button", { name: "Schemas" }).click();
    await schemas.getByRole("button", { name: "Claim", exact: true }).click();
    await schemas.getByText("token", { exact: true }).waitFor();
  },

  "/docs finds and takes a lock without a token": async (page, space) => {
    await page.goto(`${member}/docs`);
    await fillInClaim(page, space);
    assert.equal(await execute(page), 201);
    assert.equal((await space.send("GET", "/locks/backup")).state, "held");
  },
};
