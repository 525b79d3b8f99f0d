// Tests barriers and dead letters in the console.
import assert from "node:assert/strict";
import { audit, fits, picture } from "./browser.mjs";
import { send } from "./members.mjs";
import { details, dialog, paste, press } from "./steps.mjs";

const NAME = "mail/100%";
const QUEUE = `/queues/${encodeURIComponent(NAME)}`;
const TAKE = { ttl: "10m", max_attempts: 1 };

const letter = (page, hasText) =>
  details(page).getByRole("listitem").filter({ hasText });
const length = async (space, queue) =>
  (await space.send("GET", queue)).messages;

// Sends each message, fails its only attempt, and then opens the dead letters.
async function openDeadLetters(page, space, bodies) {
  for (const body of bodies) {
    await space.send("POST", `${QUEUE}/messages`, body, {});
    const { claim } = await space.send("POST", `${QUEUE}/claims`, TAKE);
    await space.send("POST", `${QUEUE}/claims/${claim}/nack`, { delay: "0s" });
  }
  await space.send("POST", `${QUEUE}/claims`, TAKE);
  await space.open(page, "queues", `queues/${NAME}.dead`);
}

export const checks = {
  "barriers show who has arrived, who is missing, and an abort": async (
    page,
    space,
  ) => {
    const path = "/barriers/step";
    const arrive = (party, round, wait) =>
      space.send("PUT", `${path}/parties/${party}?wait=${wait}`, {
        count: 3,
        round,
      });
    await Promise.all(
      ["ann", "bob", "cy"].map((party) => arrive(party, 1, "1m")),
    );
    for (const party of ["ann", "bob"]) {
      await assert.rejects(arrive(party, 2, "0s"), /wait-timeout/);
      await space.send("PUT", `/barriers/tests/parties/${party}`, {
        count: 3,
      });
    }
    await space.open(page, "queues");
    await page
      .locator(".row", { hasText: /tests.*2 of 3 arrived/ })
      .getByRole("link")
      .click();
    await details(page).getByText("1 party (not yet identified)").waitFor();
    await space.send("PUT", "/barriers/tests/parties/cy", { count: 3 });
    for (const text of [/3 of 3 arrived open/, /Partiesann, bob, cy$/])
      await details(page).getByText(text).waitFor();
    await space.open(page, "queues", "barriers/step");
    for (const text of [
      "round 2: 2 of 3 arrived",
      /Arrivedann, bob$/,
      /Missingcy$/,
    ])
      await details(page).getByText(text).waitFor();
    await space.send("POST", `${path}/abort`, { reason: "cy has no disk" });
    await details(page).getByText("cy has no disk").waitFor();
    await page
      .locator(".row", { hasText: "aborted" })
      .waitFor({ state: "attached" });
    await picture(page, "barrier");
  },

  "dead letters are read, retried and deleted": async (page, space) => {
    const binary = Buffer.from([0xff, 0, 1]);
    await openDeadLetters(page, space, ["<b>ann</b>", binary, "bob"]);
    await letter(page, "<b>ann</b>").waitFor();
    await fits(page);
    assert.deepEqual(await audit(page), []);

    await press(letter(page, "binary data"), "Retry…");
    await press(dialog(page), "Retry");
    await letter(page, "binary data").waitFor({ state: "detached" });
    const { value, attempt } = await space.send(
      "POST",
      `${QUEUE}/claims`,
      TAKE,
    );
    assert.deepEqual([value, attempt], [binary.toString("base64"), 1]);

    await press(letter(page, "bob"), "Delete…");
    await press(dialog(page), "Delete");
    await letter(page, "bob").waitFor({ state: "detached" });
    assert.equal(await length(space, `${QUEUE}.dead`), 1);

    await press(details(page), "Delete all…");
    await dialog(page).getByRole("textbox").fill(`${NAME}.dead`);
    await press(dialog(page), "Delete all");
    await details(page).getByText("No dead letters.").waitFor();
    assert.equal(await length(space, QUEUE), 1);
  },
};

export const failureChecks = {
  "dead letters: a retry whose response is lost sends one message": async (
    page,
    space,
  ) => {
    await openDeadLetters(page, space, ["ann"]);
    await page.route(
      "**/retry",
      (route) => route.fetch().then(() => route.abort()),
      { times: 1 },
    );
    await press(letter(page, "ann"), "Retry…");
    await press(dialog(page), "Retry");
    await dialog(page).getByText("may still have been applied").waitFor();
    const response = page.waitForResponse("**/retry");
    await press(dialog(page), "Retry");
    assert.equal((await response).status(), 404);
    await details(page).getByText("No dead letters.").waitFor();
    assert.equal(await length(space, QUEUE), 1);
  },
};

export const sizeChecks = {
  "dead letters: the hundredth can be retried": async (page, space) => {
    await openDeadLetters(
      page,
      space,
      Array.from({ length: 100 }, (_, at) => `job ${at + 1}.`),
    );
    await press(details(page), "Show more");
    await press(letter(page, "job 100."), "Retry…");
    await press(dialog(page), "Retry");
    await letter(page, "job 100.").waitFor({ state: "detached" });
    assert.equal(
      (await space.send("POST", `${QUEUE}/claims`, TAKE)).value,
      "job 100.",
    );
  },
};

export const tokenChecks = {
  "dead letters: a token with the default scopes can retry one": async (
    page,
    space,
  ) => {
    const { token } = await send("POST", "/v1/tokens", {
      name: space.name,
      namespace: space.name,
    });
    await openDeadLetters(page, space, ["ann"]);
    await paste(page, token);
    await press(letter(page, "ann"), "Retry…");
    await press(dialog(page), "Retry");
    await details(page).getByText("No dead letters.").waitFor();
    assert.equal(await length(space, QUEUE), 1);
  },
};
