// Tests the console while members are stopped. Any stale data must be marked as stale.
import assert from "node:assert/strict";
import { control, members, send, until } from "./members.mjs";
import { details } from "./steps.mjs";

export const checks = {
  "the member stops: a banner, no lease counts down, and a link to the same view elsewhere":
    async (page, space) => {
      await space.claim("orders", await space.session("billing-7"));
      await space.open(page, "locks", "orders");
      const left = () => details(page).locator(".left").textContent();
      await until("the lease is shown", async () => /min|s/.test(await left()));
      await control("stop", "n1");
      try {
        await page.getByText("Connection lost. Showing data from").waitFor();
        const shown = await left(),
          end = Date.now() + 3000;
        while (Date.now() < end) assert.equal(await left(), shown);
        await page.locator(".lost").getByRole("link").first().click();
        await details(page).getByText("Held by billing-7").waitFor();
        assert.ok(members.slice(1).includes(new URL(page.url()).origin));
      } finally {
        await control("start", "n1");
      }
    },

  "the headline shows refused writes, and a member that is gone": async (
    page,
    space,
  ) => {
    const headline = (name) => page.getByRole("heading", { name }).waitFor();
    const alarm = (action) =>
      send("POST", "/v3/maintenance/alarm", { action, alarm: "NOSPACE" });
    await space.open(page, "overview");
    await page.getByText("can tolerate one member").waitFor();
    await page.getByText("of 2.0 GiB").waitFor();
    await alarm("ACTIVATE");
    try {
      await headline("Storage full");
    } finally {
      await alarm("DEACTIVATE");
    }
    await control("stop", "n1");
    try {
      await headline("Unreachable");
    } finally {
      await control("start", "n1");
    }
    await page.getByText("can tolerate one member").waitFor();
  },

  "two of three members stop: no quorum": async (page, space) => {
    await space.open(page, "overview");
    await page.getByText("can tolerate one member").waitFor();
    await control("stop", "n2", "n3");
    try {
      await page.getByRole("heading", { name: "No quorum" }).waitFor();
      await page
        .getByText(
          "1 of 3 voting members is reachable, but a quorum requires 2.",
        )
        .waitFor();
      await page.locator(".attention").getByText("n3 is unreachable").waitFor();
    } finally {
      await control("start", "n2", "n3");
    }
    await page.getByText("can tolerate one member").waitFor();
  },
};
