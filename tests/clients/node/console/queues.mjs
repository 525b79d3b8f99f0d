// Tests of dead letters in the console.
import assert from "node:assert/strict";
import { audit, fits } from "./browser.mjs";
import { member } from "./members.mjs";

const NAME = "mail/100%";
const QUEUE = `/queues/${encodeURIComponent(NAME)}`;
const TAKE = { ttl: "10m", max_attempts: 1 };

const details = (page) => page.getByRole("complementary", { name: "Details" });
const letter = (page, hasText) =>
  details(page).getByRole("listitem").filter({ hasText });
const press = (within, name) =>
  within.getByRole("button", { name, exact: true }).click();
const length = async (space, queue) =>
  (await space.send("GET", queue)).messages;

// Lets each message fail its only attempt, and opens the dead letters.
async function openDeadLetters(page, space, bodies) {
  for (const body of bodies) {
    const url = `${member}${space.path}${QUEUE}/messages`;
    await fetch(url, { method: "POST", body });
    const { claim } = await space.send("POST", `${QUEUE}/claims`, TAKE);
    await space.send("POST", `${QUEUE}/claims/${claim}/nack`, {});
  }
  await space.send("POST", `${QUEUE}/claims`, TAKE);
  await space.open(page, "queues", `queues/${NAME}.dead`);
}

export const checks = {
  "dead letters are read, retried and deleted": async (page, space) => {
    const binary = Buffer.from([0xff, 0, 1]);
    await openDeadLetters(page, space, ["<b>ann</b>", binary, "bob"]);
    const dialog = page.getByRole("dialog");
    await letter(page, "<b>ann</b>").waitFor();
    await fits(page);
    assert.deepEqual(await audit(page), []);

    await press(letter(page, "binary data"), "Retry…");
    await press(dialog, "Retry");
    await letter(page, "binary data").waitFor({ state: "detached" });
    const { value, attempt } = await space.send(
      "POST",
      `${QUEUE}/claims`,
      TAKE,
    );
    assert.deepEqual([value, attempt], [binary.toString("base64"), 1]);

    await press(letter(page, "bob"), "Delete…");
    await press(dialog, "Delete");
    await letter(page, "bob").waitFor({ state: "detached" });
    assert.equal(await length(space, `${QUEUE}.dead`), 1);

    await press(details(page), "Delete all…");
    await dialog.getByRole("textbox").fill(`${NAME}.dead`);
    await press(dialog, "Delete");
    await details(page).getByText("There are none.").waitFor();
    assert.equal(await length(space, QUEUE), 1);
  },
};

export const failureChecks = {
  "dead letters: a retry that fails halfway sends one message": async (
    page,
    space,
  ) => {
    await openDeadLetters(page, space, ["ann"]);
    const dialog = page.getByRole("dialog");
    await page.route("**/v1/kv/*", (route) => route.abort(), { times: 1 });
    await press(letter(page, "ann"), "Retry…");
    await press(dialog, "Retry");
    await dialog.getByRole("alert").waitFor();
    await press(dialog, "Retry");
    await details(page).getByText("There are none.").waitFor();
    assert.equal(await length(space, QUEUE), 1);
  },
};
