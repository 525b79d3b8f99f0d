// Tests the console with authentication enabled. Call `turnOn` first to enable it.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { fits, picture } from "./browser.mjs";
import { authorize, execute, fillInClaim } from "./docs.mjs";
import { oidcToken } from "./issuer.mjs";
import { control, member, send, signIn, until } from "./members.mjs";
import { details, dialog, edit, enter, paste } from "./steps.mjs";

const root = { name: "root", password: "right" };
const enable = async () => {
  await send("POST", "/v3/auth/enable", {});
  signIn((await send("POST", "/v3/auth/authenticate", root)).token);
};

// Disables authentication, which invalidates every login token.
async function disable() {
  await send("POST", "/v3/auth/disable", {});
  signIn(undefined);
}

export async function turnOn() {
  await send("POST", "/v3/auth/user/add", root);
  await send("POST", "/v3/auth/user/grant", { user: "root", role: "root" });
  await send("POST", "/v3/auth/role/add", { name: "reader" });
  const [key, end] = ["/", "0"].map(btoa);
  await send("POST", "/v3/auth/role/grant", {
    name: "reader",
    perm: { permType: "READ", key, range_end: end },
  });
  await enable();
}

const openRow = (page, hasText) =>
  page.locator(".row", { hasText }).getByRole("link").click();

export const checks = {
  "/docs takes a lock with a token, which it does not store": async (
    page,
    space,
  ) => {
    await page.goto(`${member}/docs`);
    await fillInClaim(page, space);
    assert.equal(await execute(page), 401);
    assert.equal((await space.send("GET", "/locks/nightly")).state, "free");

    const { token } = await send("POST", "/v3/auth/authenticate", root);
    await authorize(page, token);
    assert.equal(await execute(page), 201);
    assert.equal((await space.send("GET", "/locks/nightly")).state, "held");

    const stored = JSON.stringify([
      await page.context().storageState({ indexedDB: true }),
      await page.evaluate(() => Object.entries(sessionStorage)),
    ]);
    assert.ok(!stored.includes(token), "the browser has stored the token");
  },

  "a wrong password is refused in the dialog, the right one opens the page":
    async (page, space) => {
      await space.claim("orders", await space.session("billing-7"));
      await space.open(page, "locks");
      await enter(page, "wrong");
      await dialog(page)
        .getByRole("alert")
        .getByText("Incorrect username or password.")
        .waitFor();
      await enter(page, "right");
      await dialog(page).waitFor({ state: "detached" });
      await page.locator(".row", { hasText: "billing-7" }).waitFor();
    },

  "a user is not asked again when the token has ended": async (page, space) => {
    await space.open(page, "locks");
    await enter(page, "right");
    await dialog(page).waitFor({ state: "detached" });
    await disable();
    await enable();
    await space.claim("orders", await space.session("billing-7"));
    await page.locator(".row", { hasText: "orders" }).waitFor();
    await space.open(page, "elections");
    await page.getByText("No elections in").waitFor();
    assert.equal(await dialog(page).count(), 0);
  },

  "what was refused before the sign-in is not shown after it": async (
    page,
    space,
  ) => {
    await space.claim("orders", await space.session("billing-7"));
    await disable();
    await space.open(page, "locks");
    await page.locator(".row", { hasText: "orders" }).waitFor();
    await enable();
    await enter(page, "right");
    await dialog(page).waitFor({ state: "detached" });
    assert.equal(await page.locator(".note").count(), 0);
    await space.claim("invoices", await space.session("billing-7"));
    await page.locator(".row", { hasText: "invoices" }).waitFor();
  },

  "a reload keeps user, namespace, filter and open details": async (
    page,
    space,
  ) => {
    const holder = await space.session("billing-7");
    for (const lock of ["invoices", "orders"]) await space.claim(lock, holder);
    await space.open(page, "locks");
    await enter(page, "right");
    await dialog(page).waitFor({ state: "detached" });
    await page.getByRole("searchbox").fill("ord");
    await page.locator(".row", { hasText: "orders" }).getByRole("link").click();
    await page.reload();
    await details(page).getByText("Held by billing-7").waitFor();
    await page
      .locator(".row", { hasText: "orders" })
      .waitFor({ state: "attached" });
    assert.equal(await page.getByRole("searchbox").inputValue(), "ord");
    assert.equal(await page.locator(".row").count(), 1);
    assert.equal(await dialog(page).count(), 0);
    assert.ok(
      page.url().startsWith(`${member}/console#/${space.name}/locks/orders`),
    );
  },

  "a service token is shown once, works, and is revoked": async (
    page,
    space,
  ) => {
    const press = (within, name) =>
      within.getByRole("button", { name, exact: true }).click();
    await space.open(page, "access");
    await enter(page, "right");
    await page.getByRole("link", { name: "Service tokens" }).click();
    await press(page, "Create token…");
    await dialog(page)
      .getByLabel("Service name", { exact: true })
      .fill("billing");
    await dialog(page).getByLabel("Name prefix").fill("shop/staging/");
    await press(dialog(page), "Create token");
    const token = await dialog(page).locator("pre").textContent();
    const me = () =>
      fetch(`${member}/v1/me`, { headers: { authorization: token } });
    assert.equal((await (await me()).json()).namespace, space.name);
    await press(dialog(page), "Done");

    await page.getByRole("searchbox").fill(space.name);
    const row = page.locator(".row", { hasText: space.name });
    await row.getByRole("link").click();
    for (const text of ["shop/staging/", "root"])
      await details(page).getByText(text, { exact: true }).waitFor();
    await press(details(page), "Revoke…");
    await press(dialog(page), "Revoke token");
    await row.waitFor({ state: "detached" });
    assert.equal((await me()).status, 401);
  },

  "a token that expires soon is marked": async (page, space) => {
    // We fake the response because a real token would have to be a day old.
    const token = {
      name: "billing",
      scopes: [],
      expires_at: "2030-01-02T00:00:00Z",
    };
    const items = [
      { ...token, id: "1", needs_rotation: true },
      { ...token, id: "2", needs_rotation: false },
    ];
    await page.route("**/v1/tokens", (route) =>
      route.fulfill({ json: { items } }),
    );
    await space.open(page, "access");
    await enter(page, "right");
    await page.getByRole("link", { name: "Service tokens" }).click();
    await page.getByText("2030-01-02 (soon)").waitFor();
    await page.getByText(/^2030-01-02(?! \(soon\))/).waitFor();
  },

  "signing out ends the token": async (page, space) => {
    await space.open(page, "access");
    await enter(page, "right");
    await dialog(page).waitFor({ state: "detached" });
    const authorization = await page.evaluate(() => sessionStorage.token);
    const status = async () =>
      (await fetch(`${member}/v1/me`, { headers: { authorization } })).status;
    assert.equal(await status(), 200);
    await page.getByRole("button", { name: "Sign out" }).click();
    await until("the token ends", async () => (await status()) === 401);
    await enter(page, "right");
    await page.getByText("Signed in as").waitFor();
  },

  "signing out asks before it discards edits": async (page, space) => {
    await space.send("POST", "/configs/shop/prod/releases", {
      changes: { pool: 5 },
    });
    await space.open(page, "access");
    await enter(page, "right");
    await dialog(page).waitFor({ state: "detached" });
    await edit(page, space, "pool", "6");
    await space.open(page, "access");
    await page.getByRole("button", { name: "Sign out" }).click();
    await page.getByRole("button", { name: "Discard and sign out" }).click();
    await enter(page, "right");
    await space.open(page, "configuration", "shop", "prod", "publish");
    await page.getByText("no changes to publish").waitFor();
  },

  "signing out warns if the member lost the token": async (page, space) => {
    await space.open(page, "access");
    await enter(page, "right");
    await dialog(page).waitFor({ state: "detached" });
    await page.route("**/v1/login", (route) =>
      route.fulfill({ status: 401, json: {} }),
    );
    await page.getByRole("button", { name: "Sign out" }).click();
    await page.getByText("Couldn’t confirm that you were signed out").waitFor();
  },

  "quotas show their limits, usage and refusals": async (page, space) => {
    await space.open(page, "access");
    await enter(page, "right");
    await page.getByRole("link", { name: "Quotas" }).click();
    await page.getByText(`No quotas in ${space.name}`).waitFor();
    await space.session("billing-7");
    const quota = { sessions: 5, streams: 30, writes_per_second: 0 };
    await send("PUT", `/v1/namespaces/${space.name}/quota`, quota);
    await assert.rejects(space.session("billing-8"), /quota/);
    const row = (hasText) => page.locator(".row", { hasText });
    await row(/Sessions.*1 of 5/).waitFor();
    await row("Writes per second").getByText("1 rejected").waitFor();
    await fits(page);
    await row("Streams").getByRole("link").click();
    await details(page).getByText("30", { exact: true }).waitFor();
    await details(page).getByText("0 of 30").waitFor();
  },

  "a role is given and taken": async (page, space) => {
    const name = `tom-${space.name}`;
    await send("POST", "/v3/auth/user/add", { name, password: "x" });
    await space.open(page, "access", name);
    await enter(page, "right");
    const role = details(page).getByRole("checkbox", { name: "reader" });
    for (const [isGiven, button] of [
      [true, "Grant role"],
      [false, "Revoke role"],
    ]) {
      await role.click();
      await dialog(page)
        .getByRole("button", { name: button, exact: true })
        .click();
      await role
        .and(page.locator(isGiven ? ":checked" : ":not(:checked)"))
        .waitFor();
      await dialog(page).waitFor({ state: "detached" });
      assert.deepEqual(
        (await send("POST", "/v3/auth/user/get", { name })).roles ?? [],
        isGiven ? ["reader"] : [],
      );
    }
  },
};

export const rejectedTokenChecks = {
  "a token with more access than before needs confirmation": async (
    page,
    space,
  ) => {
    const press = (within, name) =>
      within.getByRole("button", { name, exact: true }).click();
    const { name } = space;
    const narrow = { name, namespace: name, prefix: "shop/" };
    await send("POST", "/v1/tokens", narrow);
    await space.open(page, "access");
    await enter(page, "right");
    await page.getByRole("link", { name: "Service tokens" }).click();
    await press(page, "Create token…");
    await dialog(page).getByLabel("Service name", { exact: true }).fill(name);
    await press(dialog(page), "Create token");
    await dialog(page).getByText("on the prefix shop/").waitFor();
    await dialog(page).getByLabel("more access").check();
    await press(dialog(page), "Create token");
    await dialog(page).getByText(`Token created for ${name}`).waitFor();
  },
};

// These checks run as a non-admin user.
export const limitedChecks = {
  "a holder without a name shows as its owner": async (page, space) => {
    const service = { name: `invoicing-${space.name}`, namespace: space.name };
    const { token } = await send("POST", "/v1/tokens", service);
    await space.open(page, "locks");
    const claims = new URL("/v1/locks/invoices/claims", page.url());
    await page.request.post(claims.href, {
      headers: { authorization: `Bearer ${token}` },
      data: { ttl: "5m" },
    });
    await paste(page, token);
    const hasText = "quorate#invoicing";
    await page.locator(".row", { hasText }).click();
    await details(page).locator("dd", { hasText }).waitFor();
    await details(page).locator(".holds", { hasText }).waitFor();
  },
  "a service token signs in, and finds its keys": async (page, space) => {
    const service = { name: `billing-${space.name}`, namespace: space.name };
    const { token } = await send("POST", "/v1/tokens", service);
    const key = encodeURIComponent(`/${space.name}/kv/rates`);
    await send("PUT", `/v1/kv/${key}`, "1.08", {});
    await space.open(page, "keys");
    await paste(page, token);
    await page.locator(".row", { hasText: "rates" }).waitFor();
    assert.match(await page.locator(".me").textContent(), /billing/);
  },
  "an OIDC token with several namespaces offers a choice unless the link names one":
    async (page, space) => {
      const names = [space.name, `${space.name}-b`];
      const token = oidcToken(
        "locks:read",
        names.map((ns) => ({ ns })),
      );
      await space.claim("orders", await space.session("billing-7"));
      await space.open(page, "locks", "orders");
      await paste(page, token);
      await details(page).getByText("Held by billing-7").waitFor();
      const options = page.locator(".namespace option");
      await options.getByText(names[1]).waitFor({ state: "attached" });
      assert.deepEqual(await options.allTextContents(), [...names, "Other…"]);
      assert.equal(await dialog(page).count(), 0);

      // A namespace remembered from a previous visit isn't treated as if it came from a link.
      await page.evaluate(() => sessionStorage.clear());
      await page.goto(`${member}/console`);
      await paste(page, token);
      await dialog(page).getByText("Choose a namespace").waitFor();
      await picture(page, "choose-namespace");
      await dialog(page).getByRole("button", { name: names[1] }).click();
      await page.waitForURL(`**/${names[1]}/overview`);
      await dialog(page).waitFor({ state: "detached" });
    },
  "an OIDC token opens its only namespace, where the suggested commands work":
    async (page, space) => {
      const token = oidcToken("cluster:admin", [{ ns: space.name }]);
      await page.goto(`${member}/console#/elsewhere/sessions`);
      await paste(page, ` \u00a0${token} `);
      await page.waitForURL(`**/${space.name}/sessions`);
      const commands = [];
      for (const view of [
        "sessions",
        "locks",
        "elections",
        "queues",
        "flags",
        "configuration",
        "keys",
      ]) {
        await space.open(page, view);
        await page.getByRole("heading", { name: view, level: 1 }).waitFor();
        commands.push(await page.locator(".empty pre").textContent());
      }
      for (const command of commands)
        await promisify(execFile)("sh", ["-c", `${command} --fail`], {
          env: { ...process.env, TOKEN: token },
        });
    },
  "an OIDC administrator creates a keys-only token, which can browse its keys":
    async (page, space) => {
      const keys = [`${space.name}/services/`, `${space.name}/route`];
      for (const key of [`${keys[0]}billing`, `${keys[1]}-1`])
        await send("PUT", `/v1/kv/${encodeURIComponent(key)}`, "10.0.0.7", {});
      const press = (name) =>
        page.getByRole("button", { name, exact: true }).click();
      await page.goto(`${member}/console#/${space.name}/access?tab=tokens`);
      await paste(page, oidcToken("cluster:admin"));
      await press("Create token…");
      await dialog(page)
        .getByLabel("Service name", { exact: true })
        .fill(`registry-${space.name}`);
      assert.equal(
        await dialog(page).getByLabel("Namespace").inputValue(),
        space.name,
      );
      await dialog(page)
        .getByLabel("Raw key prefixes")
        .fill(keys.join(" \n\n"));
      assert.equal(await dialog(page).getByLabel("Namespace").inputValue(), "");
      await picture(page, "create-token");
      await press("Create token");
      const token = await dialog(page).locator("pre").textContent();
      await press("Done");
      await openRow(page, `only keys: ${keys.join(", ")}`);
      await details(page).getByText("none (keys only)").waitFor();
      await picture(page, "keys-only-token");

      await details(page).getByRole("link", { name: "Close details" }).click();
      await press("Sign out");
      await paste(page, token);
      await openRow(page, keys[1]);
      await page.locator(".row", { hasText: "route-1" }).waitFor();
      await page.getByRole("link", { name: "All keys" }).click();
      await picture(page, "key-prefixes");
      await openRow(page, keys[0]);
      await openRow(page, "billing");
      assert.equal(
        await details(page).getByLabel("Value").inputValue(),
        "10.0.0.7",
      );
    },
  "an open cluster needs no sign-in after a revocation": async (
    page,
    space,
  ) => {
    const service = { name: "former", namespace: space.name };
    const { id, token } = await send("POST", "/v1/tokens", service);
    await space.open(page, "locks");
    await paste(page, token);
    await page.locator(".me").waitFor({ state: "attached" });
    await disable();
    try {
      await send("DELETE", `/v1/tokens/${id}`);
      await page.waitForFunction(() => !sessionStorage.token);
      assert.equal(await dialog(page).count(), 0);
    } finally {
      await enable();
    }
  },
};

export const outageChecks = {
  "root signs in without a quorum, and can write after the outage": async (
    page,
    space,
  ) => {
    await control("stop", "n2", "n3");
    try {
      await space.open(page, "overview");
      await enter(page, "right");
      await page.getByRole("heading", { name: "No quorum" }).waitFor();
    } finally {
      await control("start", "n2", "n3");
    }
    await page.getByText("can tolerate one member").waitFor();
    await page.evaluate(async () => {
      const { callApi } = await import("/console/api.js");
      await callApi("POST", "v1/sessions", { body: {} });
    });
  },
};
