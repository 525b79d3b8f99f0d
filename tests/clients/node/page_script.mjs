// Runs a script in a page of the member at $QUORATE, and prints what it logs:
// page_script.mjs FILE. The program ends with its input.
import { readFile } from "node:fs/promises";
import { text } from "node:stream/consumers";
import { start } from "./console/browser.mjs";

const { browser, close } = await start();
try {
  const page = await browser.newPage({
    // The browser does not know the CA of a test.
    ignoreHTTPSErrors: true,
    extraHTTPHeaders: { authorization: `Bearer ${process.env.QUORATE_TOKEN}` },
  });
  page.on("console", (message) => console.log(message.text()));
  page.on("pageerror", ({ message }) =>
    console.log(JSON.stringify({ error: message })),
  );
  // Any page of the origin will do.
  await page.goto(`${process.env.QUORATE}/livez`, { timeout: 0 });
  // Without the braces, Playwright would take the script for one function.
  await page.evaluate(`{${await readFile(process.argv[2], "utf8")}}`);
  await text(process.stdin);
} finally {
  await close();
}
