// Tests that each action is sent once, and that the console reports what really happened.
import assert from "node:assert/strict";
import { claimId } from "./members.mjs";
import {
  delay,
  details,
  dialog,
  edit,
  key,
  open,
  press,
  release,
} from "./steps.mjs";

export const checks = {
  "Save and Publish are disabled while their request is in flight": async (
    page,
    space,
  ) => {
    const greeting = key(space, "greeting");
    await greeting.put("hello");
    await release(space, { pool: 5 });
    const sendsOnce = async (button, url, method, done) => {
      const resume = await delay(page, url, method);
      await button.dblclick();
      assert.ok(await button.isDisabled());
      await page.keyboard.press("Enter");
      resume();
      await page.getByText(done).waitFor();
      assert.equal(resume(), 1);
      assert.equal(await page.locator(".toasts .bad").count(), 0);
    };
    await greeting.open(page);
    await details(page).getByLabel("Value").fill("hi");
    await sendsOnce(
      page.getByRole("button", { name: "Save" }),
      "**/v1/kv/*",
      "PUT",
      "Saved /",
    );
    await edit(page, space, "pool", "6");
    await open(page, space, "publish");
    await page.getByLabel("Message (required)").fill("once");
    await sendsOnce(
      page.getByRole("button", { name: "Publish release" }),
      "**/releases",
      "POST",
      "Release published.",
    );
  },

  "a slow double click on Pause doesn't resume the schedule": async (
    page,
    space,
  ) => {
    await space.send("PUT", "/schedules/nightly", { cron: "0 3 * * *" });
    await space.open(page, "queues", "schedules/nightly");
    await press(details(page), "Pause");
    await details(page).getByRole("button", { name: "Resume" }).hover();
    const resume = await delay(page, "**/schedules/*", "PUT");
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    assert.ok(
      await details(page).getByRole("button", { name: "Resume" }).isEnabled(),
    );
    assert.equal(resume(), 0);
  },

  "removing something that's already gone says so": async (page, space) => {
    for (const [view, action, message] of [
      ["locks", "Break lock", "Nothing was broken"],
      ["elections", "Remove leader", "Nobody was removed"],
      ["sessions", "Close session", "had already expired or been closed"],
    ]) {
      const session = await space.session("billing-7");
      if (view === "locks") await space.claim("job", session);
      if (view === "elections")
        await space.send(
          "PUT",
          `/elections/job/candidates/${claimId(session)}`,
          { value: "" },
        );
      await space.open(page, view, view === "sessions" ? session : "job");
      await press(details(page), `${action}…`);
      await space.send("DELETE", `/sessions/${session}`);
      await press(dialog(page), action);
      await page.getByText(message).waitFor();
    }
  },

  "a lost response isn't reported as a success or a failure": async (
    page,
    space,
  ) => {
    const greeting = key(space, "greeting");
    await greeting.put("hello");
    await greeting.open(page);
    await page.route("**/v1/kv/*", (route) =>
      route.fetch().then(() => route.abort()),
    );
    await press(details(page), "Delete");
    await page.getByText("may still have been applied").waitFor();
    await details(page).getByText("no longer exists").waitFor();
  },
};
