// Tests the API reference at /docs.
import assert from "node:assert/strict";
import { member } from "./members.mjs";

const client = (page) => page.getByRole("dialog", { name: "API Client" });

// On a phone, the sidebar is hidden behind a menu.
async function showSidebar(page) {
  await page.getByRole("heading", { name: "Quorate", level: 1 }).waitFor();
  const menu = page.getByRole("button", { name: "Open Menu" });
  if (await menu.isVisible()) await menu.click();
}

async function enterQuery(page, query) {
  await showSidebar(page);
  await page.getByRole("button", { name: /Search/ }).click();
  await page.getByRole("combobox", { name: "Enter search query" }).fill(query);
}

async function search(page, title) {
  await enterQuery(page, title);
  await page.getByRole("option", { name: `Operation: ${title} ,` }).click();
}

// Opens a request to acquire the lock `nightly` in the namespace `space`.
export async function fillInClaim(page, space) {
  await search(page, "Acquire and keep a lock");
  await page
    .getByRole("button", { name: "(put /v1/locks/{name}/claims/{id})" })
    .click();
  await chooseNamespace(page, space);
}

async function chooseNamespace(page, space) {
  const header = client(page).getByRole("row", { name: "Quorate-Namespace" });
  await header.getByRole("combobox", { name: "Value" }).fill(space.name);
  await header.getByRole("checkbox").check({ force: true });
}

// Sends the claim, waits for the page to display the response status, and returns that status.
export async function execute(page) {
  const [response] = await Promise.all([
    page.waitForResponse("**/v1/locks/nightly/claims/*"),
    client(page).getByRole("button", { name: "Send put request" }).click(),
  ]);
  await client(page)
    .getByRole("link", { name: String(response.status()) })
    .waitFor();
  return response.status();
}

export async function authorize(page, token) {
  await client(page).getByLabel("Bearer Token").fill(token);
}

export const checks = {
  "/docs begins with the main uses, and shows events": async (page, space) => {
    await space.open(page, "locks");
    const menu = page.getByRole("button", { name: "More" });
    if (await menu.isVisible()) await menu.click();
    await page.getByRole("link", { name: "API reference" }).click();
    await page.getByText("Distributed locks, leader election").waitFor();
    await showSidebar(page);
    const sidebar = page.locator(".t-doc__sidebar:visible");
    assert.match(
      await sidebar.innerText(),
      /Authentication.*Holding a lock.*Errors.*Retries.*Rate limits.*Pagination.*\nLocks.*Acquire and keep a lock.*\nElections.*\nConfiguration.*\nSessions/is,
    );

    await search(page, "Watch a lock");
    await page.getByText("LockHeld").first().waitFor();
  },

  "/docs leads from locks to their protocol, and from subscribing to the stream":
    async (page) => {
      await page.goto(`${member}/docs#tag/locks`);
      await page
        .getByRole("link", { name: "repeat the request" })
        .first()
        .click();
      await page.waitForFunction(() => {
        const headings = [...document.querySelectorAll("h2")];
        const heading = headings.find((h) => h.innerText === "Holding a lock");
        const top = heading?.getBoundingClientRect().top;
        return top >= 0 && top < window.innerHeight;
      });
      await enterQuery(page, "subscribe");
      await page
        .getByRole("option", { name: "Operation: Watch a configuration ," })
        .click();
      const operation = page.getByRole("region", {
        name: "Watch a configuration",
        exact: true,
      });
      await operation
        .getByText(`curl -N '${member}/v1/configs/shop/prod/events'`)
        .first()
        .waitFor();
    },

  "/docs wraps a stream's long lines": async (page, space) => {
    await space.send("POST", "/configs/shop/prod/releases", {
      changes: { text: "x".repeat(500) },
    });
    await page.goto(`${member}/docs`);
    await search(page, "Watch a configuration");
    await page
      .getByRole("button", { name: "(get /v1/configs/{app}/{env}/events)" })
      .click();
    await chooseNamespace(page, space);
    await client(page)
      .getByRole("button", { name: "Send get request" })
      .click();
    const events = client(page).getByText("xxxxx");
    assert.ok(
      await events.evaluate(
        ({ parentElement: pane }) => pane.scrollWidth <= pane.clientWidth,
      ),
    );
  },

  "/docs finds its chapters": async (page) => {
    await page.goto(`${member}/docs`);
    await enterQuery(page, "");
    const query = page.getByRole("combobox", { name: "Enter search query" });
    const topics = [
      "Authentication",
      "JWT",
      "Holding a lock",
      "Errors",
      "Retries",
      "Rate limits",
      "Pagination",
    ];
    for (const topic of topics) {
      await query.fill(topic);
      await page.getByRole("option", { name: `Heading: ${topic}` }).waitFor();
    }
  },

  "/docs shows the fields of a body above the headers": async (page) => {
    await page.goto(`${member}/docs`);
    await search(page, "Acquire and keep a lock");
    const operation = page.getByRole("region", {
      name: "Acquire and keep a lock",
      exact: true,
    });
    const headers = operation.getByRole("list", { name: "Headers" }).first();
    // Measure both elements at the same time, since the page may still be scrolling.
    const isBelowBody = (list) => {
      const body = list.closest("section").querySelector(".request-body");
      return body.getBoundingClientRect().y < list.getBoundingClientRect().y;
    };
    assert(await headers.evaluate(isBelowBody));
  },

  "/docs finds, takes, and keeps a lock without a token": async (
    page,
    space,
  ) => {
    await page.goto(`${member}/docs`);
    await fillInClaim(page, space);
    assert.equal(await execute(page), 201);
    assert.equal((await space.send("GET", "/locks/nightly")).state, "held");
    assert.equal(await execute(page), 200);
  },
};
