// Finds the parts of the console, and performs the steps that many checks share.
import { member, send } from "./members.mjs";

export const details = (page) =>
  page.getByRole("complementary", { name: "Details" });
export const dialog = (page) => page.getByRole("dialog");
export const row = (page, hasText) => page.locator(".row", { hasText });
export const press = (within, name) =>
  within.getByRole("button", { name, exact: true }).click();

export const open = (page, space, ...parts) =>
  space.open(page, "configuration", "shop", "prod", ...parts);
export const live = (space) => space.send("GET", "/configs/shop/prod/values");
export const release = (space, changes, more) =>
  space.send("POST", "/configs/shop/prod/releases", { changes, ...more });

export const FLAG = {
  state: "ENABLED",
  variants: { on: true, off: false },
  defaultVariant: "on",
};

export async function edit(page, space, key, text) {
  await open(page, space, "values", key);
  await details(page).getByLabel(`Value of ${key}`).fill(text);
  await press(details(page), "Add to changes");
}

// Opens the dialog for adding a configuration value, and fills it in.
export async function beginAdding(page, key, text) {
  await press(page, "Add value…");
  await dialog(page).getByLabel("Key").fill(key);
  await dialog(page).getByLabel("Value").fill(text);
}

export async function publish(page, version) {
  await page.getByLabel("Message (required)").fill("from the console");
  await press(page, `Publish release ${version}`);
  await page.waitForURL(/prod$/);
}

// Starts a client on release 1 and returns a function that sends its later reports.
export async function client(space, name) {
  const session = await space.session(name);
  const report = (body) =>
    space.send("PUT", `/configs/shop/prod/clients/${name}`, {
      session,
      ...body,
    });
  await report({ version: 1, status: "applied" });
  return report;
}

// Returns the operations on one of the namespace's plain keys.
export function key(space, name) {
  const folder = `/${space.name}/kv/`;
  const path = `/v1/kv/${encodeURIComponent(folder + name)}`;
  const bytes = async () =>
    Buffer.from(await (await fetch(member + path)).arrayBuffer());
  return {
    open: (page) => space.open(page, "keys", folder, folder + name),
    put: (value, query = "") => send("PUT", path + query, value, {}),
    remove: () => send("DELETE", path),
    get: async () => String(await bytes()),
    bytes,
  };
}

// Writes many keys, using transactions because they're faster than separate requests.
export async function putAll(puts) {
  for (let at = 0; at < puts.length; at += 100) {
    const success = puts
      .slice(at, at + 100)
      .map((put) => ({ request_put: { ...put, key: btoa(put.key) } }));
    await send("POST", "/v3/kv/txn", { success });
  }
}

export async function search(page, query) {
  await page.locator("main").waitFor();
  await page.keyboard.press("Control+k");
  await page.getByRole("combobox", { name: "Search" }).fill(query);
}

// Holds back the matching requests that use `method`. Returns a function that lets them through and
// tells us how many there have been.
export async function delay(page, url, method) {
  let resolve;
  const promise = new Promise((resume) => {
    resolve = resume;
  });
  let count = 0;
  await page.route(url, async (route) => {
    if (route.request().method() === method) {
      count++;
      await promise;
    }
    await route.continue();
  });
  return () => {
    resolve();
    return count;
  };
}

export async function enter(page, password, name = "root") {
  await dialog(page).getByLabel("Username").fill(name);
  await dialog(page).getByLabel("Password").fill(password);
  await press(dialog(page), "Sign in");
}

export async function paste(page, token) {
  await dialog(page).getByLabel("Username").clear();
  await dialog(page).getByLabel("Password or token").fill(token);
  await press(dialog(page), "Sign in");
}
