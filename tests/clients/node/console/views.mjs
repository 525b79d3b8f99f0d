// Tests what all views have in common. They must work with a keyboard, be accessible, fit the width
// of the screen, and only ever render stored data as text.
import assert from "node:assert/strict";
import http from "node:http";
import { audit, fits, picture } from "./browser.mjs";
import { execute, fillInClaim } from "./docs.mjs";
import { claimId, member, origins, send } from "./members.mjs";
import { details, edit } from "./steps.mjs";

const script = "<img src=x onerror=alert(1)>";

// Creates one object of each kind and returns the addresses of their detail views.
async function furnish(page, space) {
  const [holder, next] = [
    await space.session(script),
    await space.session("next"),
  ];
  await space.claim(script, holder, { meta: { job: script } });
  await space.claim(script, next);
  for (const session of [holder, next])
    await space.send(
      "PUT",
      `/elections/shards/candidates/${claimId(session)}`,
      { value: script, keep_position: true },
    );
  await space.send("PUT", "/semaphores/workers", { declared_limit: 4 });
  await space.send("PUT", "/semaphores/workers", { limit: 3 });
  await space.send("PUT", `/semaphores/workers/claims/${claimId(holder)}`, {});
  await space.send("PUT", "/schedules/nightly", { cron: "0 3 * * *" });
  await space.send("POST", "/queues/jobs/messages", script, {});
  const flag = {
    state: "ENABLED",
    variants: { on: true, off: false },
    defaultVariant: "on",
  };
  await space.send("POST", "/configs/shop/prod/releases", {
    changes: { flag, text: script },
    message: script,
  });
  await space.send("PUT", "/configs/shop/prod/clients/web-1", {
    session: holder,
    version: 1,
    status: "failed",
    error: script,
  });
  await edit(page, space, "text", "plain");
  await space.send("POST", "/barriers/tests/abort", { reason: script });
  const folder = `/${space.name}/kv/`;
  await send(
    "PUT",
    `/v1/kv/${encodeURIComponent(`${folder}greeting`)}`,
    script,
    {},
  );
  return [
    ["overview"],
    ["locks", script],
    ["elections", "shards"],
    ["sessions", holder],
    ["queues", "semaphores/workers"],
    ["queues", "schedules/nightly"],
    ["queues", "barriers/tests"],
    ["configuration"],
    ["configuration", "shop", "prod", "values", "text"],
    ["configuration", "shop", "prod", "releases", "1"],
    ["configuration", "shop", "prod", "clients"],
    ["configuration", "shop", "prod", "schema"],
    ["configuration", "shop", "prod", "publish"],
    ["flags", "shop", "prod", "flag"],
    ["keys", folder, `${folder}greeting`],
    ["access"],
  ];
}

// Waits until there are no requests in flight.
async function settled(page) {
  await page.locator(".list").waitFor();
  await page.getByText("Loading…").first().waitFor({ state: "detached" });
}

// Starts a proxy that serves the member under a path prefix.
async function proxy(path) {
  const server = http.createServer((request, response) => {
    const { method, headers, url } = request;
    if (!url.startsWith(path)) return response.writeHead(404).end();
    const passed = http.request(
      member + url.slice(path.length),
      { method, headers },
      (upstream) => {
        response.writeHead(upstream.statusCode, upstream.headers);
        upstream.pipe(response);
      },
    );
    response.on("close", () => passed.destroy());
    passed.on("error", () => response.destroy());
    request.pipe(passed);
  });
  await new Promise((done) => {
    server.listen(0, "127.0.0.1", done);
  });
  const origin = `http://127.0.0.1:${server.address().port}`;
  origins.add(origin);
  return {
    address: origin + path,
    close: () => {
      server.closeAllConnections();
      server.close();
    },
  };
}

export const checks = {
  "the pages work behind a proxy that puts a path before it": async (
    page,
    space,
  ) => {
    await space.claim("orders", await space.session("billing-7"));
    const { address, close } = await proxy("/ops/quorate");
    try {
      await page.goto(`${address}/`);
      await page.getByRole("link", { name: "Open the console" }).click();
      await page.getByText("can tolerate one member").waitFor();
      await page.goto(`${address}/console#/${space.name}/locks/orders`);
      await details(page).getByText("Held by billing-7").waitFor();
      await page.goto(`${address}/docs`);
      await fillInClaim(page, space);
      assert.equal(await execute(page), 201);
      await page.goto(`${address}/problems`);
      await page.getByRole("link", { name: "Lock already held" }).click();
      await page.getByText("409").waitFor();
    } finally {
      close();
    }
  },

  "an event source opens a stream with a ticket": async (page, space) => {
    await space.claim("orders", await space.session("billing-7"));
    await space.open(page, "locks");
    const heard = await page.evaluate(async (stream) => {
      const headers = { "content-type": "application/json" };
      const ticket = await (
        await fetch("/v1/stream-tickets", {
          method: "POST",
          headers,
          body: JSON.stringify({ stream }),
        })
      ).json();
      const source = new EventSource(ticket.url);
      const event = await new Promise((resolve, reject) => {
        source.addEventListener("snapshot", resolve);
        source.addEventListener("error", reject);
      });
      source.close();
      return JSON.parse(event.data).items.length;
    }, `/v1/watch?prefix=/${space.name}/locks/`);
    assert.equal(heard, 1);
  },

  "everything can be done by keyboard alone": async (page, space) => {
    const views = await furnish(page, space);
    for (const [view, ...parts] of views) {
      await space.open(page, view, ...parts);
      await settled(page);
      const unreachable = await page.evaluate(() =>
        [...document.querySelectorAll("*")]
          .filter(
            (node) =>
              node.onclick && !node.matches("a[href], button, input, dialog"),
          )
          .map((node) => node.outerHTML),
      );
      assert.deepEqual(unreachable, []);
    }
    const press = async (...keys) => {
      for (const key of keys) await page.keyboard.press(key);
    };
    await press("g", "l");
    await page.getByRole("heading", { name: "Locks", exact: true }).waitFor();
    await page.locator(".row").first().waitFor();
    await press("j", "Enter");
    await details(page).getByRole("button", { name: "Break lock…" }).focus();
    await press("Enter");
    await page.getByRole("dialog").waitFor();
    await press("Tab", "Enter");
    await page.getByText(/^Lock broken\. /).waitFor();
    await press("Escape");
    await details(page).waitFor({ state: "detached" });
    assert.ok(
      await page.evaluate(() => document.activeElement.closest(".row")),
    );
    await press("Control+k");
    await page.getByRole("combobox", { name: "Search" }).waitFor();
    await page.keyboard.type("shards");
    await page.getByRole("option", { name: "shards Election" }).waitFor();
    await press("Enter");
    await details(page)
      .getByRole("button", { name: "Remove leader…" })
      .waitFor();
  },

  "axe finds nothing, in light and dark, and no page is wider than the screen":
    async (page, space) => {
      const views = await furnish(page, space),
        found = [];
      for (const colorScheme of ["light", "dark"]) {
        await page.emulateMedia({ colorScheme });
        // The review page needs a pending edit, and the other pages we visit below discard any
        // edits.
        await edit(page, space, "text", colorScheme);
        // The dark scheme only changes the colors, so checking the contrast is enough.
        const rules = colorScheme === "dark" ? ["color-contrast"] : undefined;
        const look = async (what) => {
          await fits(page);
          await picture(page, `${what.replaceAll(/\W+/g, "-")}-${colorScheme}`);
          for (const problem of await audit(page, rules))
            found.push(`${what}, ${colorScheme}: ${problem}`);
        };
        for (const [view, ...parts] of [...views, ["locks", "nothing"]]) {
          await space.open(page, view, ...parts);
          await settled(page);
          await look([view, ...parts].join(" "));
        }
        await space.open(page, "locks", script);
        await details(page)
          .getByRole("button", { name: "Break lock…" })
          .click();
        await look("a dialog");
        await page.keyboard.press("Escape");
        await page.keyboard.press("Control+k");
        await page.keyboard.type("s");
        await page.getByRole("listbox").getByRole("option").first().waitFor();
        await look("the search");
        for (const path of ["/", "/problems", "/problems/lock-held"]) {
          await page.goto(member + path);
          await look(path);
        }
      }
      assert.deepEqual(found, []);
    },

  "a lock named like markup is shown as text": async (page, space) => {
    for (const [view, ...parts] of await furnish(page, space)) {
      await space.open(page, view, ...parts);
      await settled(page);
      assert.equal(await page.locator("img").count(), 0);
    }
    await space.open(page, "locks");
    await page.locator(".row").getByText(script).first().waitFor();
  },
};
