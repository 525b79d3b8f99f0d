// Signs in to the console over TLS with the access token in QUORATE_TOKEN, which must only give
// access to the `payments` namespace, and closes a lock holder's session there.
import assert from "node:assert/strict";
import { browse, start } from "./browser.mjs";
import { member, origins } from "./members.mjs";
import { details, dialog, paste, press, row } from "./steps.mjs";

const token = process.env.QUORATE_TOKEN;

async function visit(page) {
  assert.match(member, /^https:/);
  await page.goto(`${member}/console#/elsewhere/locks`);
  await paste(page, token);
  await page.getByText("No locks in payments").waitFor();
  await page.request.post(`${member}/v1/ns/payments/locks/console/claims`, {
    headers: { authorization: `Bearer ${token}` },
    data: { ttl: "5m", name: "billing-7" },
  });
  await row(page, "billing-7").getByRole("link").click();
  await details(page).locator("dd").getByRole("link").click();
  await press(details(page), "Close session…");
  await press(dialog(page), "Close session");
  await page.getByText("Closed session billing-7.").waitFor();
}

const { browser, close } = await start();
try {
  await browse(browser, [1440, 900], origins, visit, [
    "status of 401",
    "status of 403",
  ]);
} finally {
  await close();
}
console.log("signed in to the console over TLS");
