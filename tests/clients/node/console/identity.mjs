// Tests signing in, what happens when a sign-in ends, and administering access. Authentication must
// be enabled.
import assert from "node:assert/strict";
import { picture } from "./browser.mjs";
import { send, until } from "./members.mjs";
import {
  details,
  dialog,
  enter,
  key,
  paste,
  press,
  row,
  search,
} from "./steps.mjs";

const createToken = (space, name) =>
  send("POST", "/v1/tokens", {
    name: `${name}-${space.name}`,
    namespace: space.name,
  });
const signInForm = (page) => page.getByRole("heading", { name: "Sign in" });

async function addUser(name, role) {
  await send("POST", "/v3/auth/user/add", { name, password: "old" });
  await send("POST", "/v3/auth/user/grant", { user: name, role });
}

export const checks = {
  "a revoked token's data disappears, and its draft only returns to the same subject":
    async (page, space) => {
      const secret = key(space, "secret");
      await secret.put("swordfish");
      const revoke = async ({ id }) => {
        await send("DELETE", `/v1/tokens/${id}`);
        await signInForm(page).waitFor();
        for (const name of ["Escape", "Escape", "Escape"])
          await page.keyboard.press(name);
        await signInForm(page).waitFor();
        assert.doesNotMatch(await page.content(), /swordfish|Live/);
        assert.equal(await page.locator("textarea").count(), 0);
        assert.equal(
          await page.evaluate(() => sessionStorage.token),
          undefined,
        );
      };
      const [first, second] = [
        await createToken(space, "ann"),
        await createToken(space, "ann"),
      ];
      await secret.open(page);
      await paste(page, first.token);
      const field = details(page).getByLabel("Value");
      await field.fill("my draft");
      await revoke(first);
      await picture(page, "signed-out");
      await paste(page, second.token);
      assert.equal(await field.inputValue(), "my draft");
      await press(page, "Add key…");
      await dialog(page).getByLabel("Value").fill("another draft");
      await revoke(second);
      await paste(page, (await createToken(space, "bob")).token);
      await page.getByText("have been discarded").waitFor();
      assert.equal(await field.inputValue(), "swordfish");
      assert.equal(await dialog(page).count(), 0);
    },

  "a draft doesn't pass to a token with the same name in another namespace":
    async (page, space) => {
      const secret = key(space, "secret");
      await secret.put("swordfish");
      const { id, name, token } = await createToken(space, "ann");
      await secret.open(page);
      await paste(page, token);
      await details(page).getByLabel("Value").fill("my draft");
      await send("DELETE", `/v1/tokens/${id}`);
      await signInForm(page).waitFor();
      await paste(
        page,
        (await send("POST", "/v1/tokens", { name, namespace: "other" })).token,
      );
      await page.getByText("have been discarded").waitFor();
    },

  "editing quotas keeps one that was added meanwhile, however large": async (
    page,
    space,
  ) => {
    const path = `/v1/namespaces/${space.name}`;
    await space.claim("orders", await space.session("billing-7"));
    await space.open(page, "access");
    await enter(page, "right");
    await page.getByRole("link", { name: "Quotas" }).click();
    await press(page, "Edit quotas…");
    await dialog(page).getByLabel("Keys").fill("20");
    await send("PUT", `${path}/quota`, '{"bytes":9223372036854775807}');
    await until("the field follows", () =>
      dialog(page).getByLabel("Bytes").inputValue(),
    );
    await press(dialog(page), "Save quotas");
    await row(page, "of 20").waitFor();
    await space.open(page, "overview");
    await page.getByText("of 9,223,372,036,854,775,807 B").waitFor();
  },

  "a mangled token is rejected in the form": async (page, space) => {
    const { token } = await createToken(space, "ann");
    await space.open(page, "locks");
    for (const mangled of [
      `${token}…`,
      token.slice(0, -5),
      `“${token}”`,
      token.slice(0, 8),
      " ",
    ]) {
      await paste(page, mangled);
      await dialog(page)
        .getByRole("alert")
        .getByText("copied the whole token")
        .waitFor();
    }
    await page.reload();
    await paste(page, token);
    await page.getByText("No locks in").waitFor();
  },

  "search finds keys in any range that a role can read": async (
    page,
    space,
  ) => {
    const { name } = space;
    await send("POST", "/v3/auth/role/add", { name });
    for (const [start, end] of [["a/m", "a/p"], ["a/exact"]]) {
      const perm = {
        permType: "READ",
        key: btoa(`${name}/${start}`),
        range_end: end && btoa(`${name}/${end}`),
      };
      await send("POST", "/v3/auth/role/grant", { name, perm });
    }
    await addUser(name, name);
    for (const last of ["exact", "hidden", "n"])
      await send(
        "PUT",
        `/v1/kv/${encodeURIComponent(`${name}/a/${last}`)}`,
        last,
        {},
      );
    await space.open(page, "keys");
    await enter(page, "old", name);
    await search(page, `${name}/a`);
    const found = page.getByRole("listbox").getByRole("option");
    await found.nth(1).waitFor();
    assert.deepEqual((await found.allTextContents()).sort(), [
      `${name}/a/exactKey`,
      `${name}/a/nKey`,
    ]);
    await dialog(page).getByText("doesn’t have permission").waitFor();
    await found.filter({ hasText: "exact" }).click();
    assert.equal(await details(page).getByLabel("Value").inputValue(), "exact");
  },

  "search finds keys under a token's name prefix, including those of recipes":
    async (page, space) => {
      const { name } = space;
      const { token } = await send("POST", "/v1/tokens", {
        name,
        namespace: name,
        prefix: "eu-",
      });
      const session = await space.session("billing-7");
      for (const region of ["eu", "us"]) {
        await key(space, `${region}-rates`).put("1.08");
        await space.claim(`${region}-orders`, session);
      }
      await space.open(page, "keys");
      await paste(page, token);
      await row(page, "eu-").waitFor();
      await search(page, `/${name}/`);
      const found = page.getByRole("listbox").getByRole("option");
      for (const hasText of ["kv/eu-rates", `${name}/locks/eu-orders/`])
        await found.filter({ hasText }).waitFor();
      assert.equal(await found.filter({ hasText: "/us-" }).count(), 0);
    },

  "a new token stays on screen until Done is selected": async (page, space) => {
    await space.open(page, "access");
    await enter(page, "right");
    await page.getByRole("link", { name: "Service tokens" }).click();
    await press(page, "Create token…");
    await dialog(page).getByLabel("Service name").fill(space.name);
    await press(dialog(page), "Create token");
    const token = await dialog(page).locator("pre").textContent();
    await page.mouse.click(5, 5);
    for (const name of ["Escape", "Escape"]) await page.keyboard.press(name);
    assert.equal(await dialog(page).locator("pre").textContent(), token);
  },

  "quotas are created, changed, and removed": async (page, space) => {
    await space.open(page, "access");
    await enter(page, "right");
    await page.getByRole("link", { name: "Quotas" }).click();
    for (const [fields, quota, text] of [
      [{ Sessions: "5", Streams: "0" }, { sessions: 5, streams: 0 }, "0 of 5"],
      [{ Sessions: "7" }, { sessions: 7, streams: 0 }, "0 of 7"],
      [{ Sessions: "", Streams: "" }, undefined, "No quotas in"],
    ]) {
      await press(page, "Edit quotas…");
      for (const [label, value] of Object.entries(fields))
        await dialog(page).getByLabel(label).fill(value);
      await picture(page, "quotas");
      await press(dialog(page), "Save quotas");
      await page.getByText(text).waitFor();
      assert.deepEqual(
        (await send("GET", `/v1/namespaces/${space.name}`)).quota,
        quota,
      );
    }
  },

  "a new user is made root, and changes their own password": async (
    page,
    space,
  ) => {
    const { name } = space;
    await space.open(page, "access", "root");
    await enter(page, "right");
    await press(details(page), "Delete user…");
    await press(dialog(page), "Delete user");
    await dialog(page).getByText("the root user must exist").waitFor();
    await press(dialog(page), "Cancel");
    await press(page, "Add user…");
    await dialog(page).getByLabel("Username").fill(name);
    await dialog(page).getByLabel("Password").fill("old");
    await press(dialog(page), "Add user");
    await details(page).getByText("has no access").waitFor();
    await details(page).getByText("How to create a role").waitFor();
    await details(page).getByRole("checkbox", { name: "root" }).click();
    await press(dialog(page), "Grant role");
    await row(page, name).locator(".tag", { hasText: "root" }).waitFor();
    await picture(page, "user");
    await press(page, "Sign out");
    await enter(page, "old", name);
    await press(details(page), "Change password…");
    await dialog(page).getByLabel("Password").fill("new");
    await press(dialog(page), "Change password");
    await page.getByText("Password changed.").waitFor();
    await page.reload();
    await page.getByText(`Signed in as ${name}`).waitFor();
  },
};
