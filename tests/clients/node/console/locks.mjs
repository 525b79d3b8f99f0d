// Tests locks, elections, and sessions in the console, including while they're changing rapidly.
import assert from "node:assert/strict";
import { audit } from "./browser.mjs";
import { claimId, send as sendToMember, until } from "./members.mjs";
import { details, dialog, row } from "./steps.mjs";

// Finds the row in the history table that matches `pattern`.
const hold = (page, pattern) =>
  page
    .getByRole("table", { name: "History" })
    .getByRole("row", { name: pattern });

// Runs `act` while repeatedly acquiring and releasing locks that aren't on display. `act` receives
// a function that returns the number of changes so far.
async function during({ claim, send, session }, act) {
  const holder = await session("busy");
  let isOver = false,
    count = 0;
  const change = async (_, from) => {
    for (let at = 0; !isOver; at++, count += 2) {
      const lock = `busy-${from}-${at % 10}`;
      await claim(lock, holder);
      await send("DELETE", `/locks/${lock}/claims/${claimId(holder)}`);
    }
  };
  const changes = Promise.all(Array.from({ length: 8 }, change));
  try {
    await act(() => count);
  } finally {
    isOver = true;
    await changes;
  }
}

export const checks = {
  "a table shows the end of a long name, and the whole lease": async (
    page,
    space,
  ) => {
    const name = `${"payments-reconciliation-".repeat(4)}7d9f8b6c5d-x2k4p`;
    await space.send("POST", "/locks/orders/claims", { ttl: "2h", name });
    for (const view of ["locks", "sessions"]) {
      await space.open(page, view);
      await page.getByRole("heading", { name: view }).waitFor();
      await row(page, name).waitFor();
      if (view === "sessions") await page.getByText(/1 h \d+ min/).waitFor();
      // Collect any text that overflows its cell.
      const cut = await page
        .getByRole("cell")
        .evaluateAll((cells) =>
          cells
            .filter((cell) => cell.scrollWidth > cell.clientWidth)
            .map((cell) => cell.textContent),
        );
      assert.deepEqual(cut, []);
    }
  },

  "a lock is broken, and the next waiter gets it": async (page, space) => {
    const [holder, next] = [
      await space.session("billing-7"),
      await space.session("billing-3"),
    ];
    await space.claim("orders", holder);
    await space.claim("orders", next);
    await space.open(page, "locks");
    await row(page, "orders").getByRole("link").click();
    await details(page).getByRole("button", { name: "Break lock…" }).click();
    await dialog(page)
      .getByText(
        "billing-7 will lose the lock immediately, and billing-3 will acquire it.",
      )
      .waitFor();
    assert.equal(await dialog(page).locator(":focus").textContent(), "Cancel");
    const granted = space.send(
      "GET",
      `/locks/orders/claims/${claimId(next)}?wait=20s`,
    );
    await dialog(page).getByRole("button", { name: "Break lock" }).click();
    assert.equal((await granted).state, "held");
    await details(page).getByText("Held by billing-3").waitFor();
    await hold(page, /billing-7.*broken in the console/).waitFor();
    await hold(page, /billing-3.*ongoing/).waitFor();
  },

  "the history of a free lock says why its holder lost it": async (
    page,
    space,
  ) => {
    const holder = await space.session("billing-7");
    await space.claim("nightly", holder);
    await space.send("DELETE", `/sessions/${holder}?lost=true`);
    await space.open(page, "locks");
    await page.getByRole("searchbox").fill("nightly");
    await page.getByRole("link", { name: "history for nightly" }).click();
    await details(page).getByText("This lock is free.").waitFor();
    await hold(page, /billing-7.*abandoned.*keepalives failed/).waitFor();
    assert.deepEqual(await audit(page), []);
  },

  "the overview lists recent losses and links to their history": async (
    page,
    space,
  ) => {
    const holder = await space.session("<b>billing-7</b>");
    for (const lock of ["order-1", "order-2", "released"])
      await space.claim(lock, holder);
    await space.send("DELETE", `/locks/released/claims/${claimId(holder)}`);
    await space.send("DELETE", `/sessions/${holder}?lost=true`);
    await space.open(page, "overview");
    const losses = page
      .getByRole("table", { name: "Recently lost locks" })
      .getByRole("row", { name: /<b>billing-7<\/b>.*abandoned/ });
    await losses.first().waitFor();
    assert.deepEqual(await losses.getByRole("link").allTextContents(), [
      "order-2",
      "order-1",
    ]);
    assert.deepEqual(await audit(page), []);
    await losses.getByRole("link", { name: "order-1" }).click();
    await hold(page, /billing-7.*abandoned/).waitFor();
  },

  "a leader is removed": async (page, space) => {
    const [leader, next] = [
      await space.session("search-1"),
      await space.session("search-2"),
    ];
    for (const [session, value] of [
      [leader, "10.0.0.1"],
      [next, "10.0.0.2"],
    ])
      await space.send(
        "PUT",
        `/elections/indexer/candidates/${claimId(session)}`,
        { value, keep_position: true },
      );
    await space.open(page, "elections", "indexer");
    await details(page).getByRole("button", { name: "Remove leader…" }).click();
    await dialog(page).getByRole("button", { name: "Remove leader" }).click();
    await details(page).getByText("search-2 has been the leader").waitFor();
    await details(page).getByText("10.0.0.2").waitFor();
    await hold(page, /search-1.*broken in the console/).waitFor();
    await space.send("DELETE", `/sessions/${next}`);
    await details(page).getByText("This election has no leader.").waitFor();
    await hold(page, /search-2.*closed/).waitFor();
  },

  "a session with two claims is closed only after its name is typed": async (
    page,
    space,
  ) => {
    const session = await space.session("cron-2");
    for (const lock of ["one", "two"]) await space.claim(lock, session);
    await space.open(page, "sessions", session);
    await details(page).getByRole("link", { name: "two" }).waitFor();
    await details(page).getByRole("button", { name: "Close session…" }).click();
    const close = dialog(page).getByRole("button", {
      name: "Close session",
    });
    assert.ok(await close.isDisabled());
    await page.keyboard.type("cron-2");
    await close.click();
    await details(page)
      .getByText("This session expired or was closed")
      .waitFor();
    assert.equal((await space.send("GET", "/locks/one")).state, "free");
  },

  "typing in a filter survives quick changes of the list": async (
    page,
    space,
  ) => {
    const holder = await space.session("quiet");
    for (const lock of ["invoices/one", "invoices/two"])
      await space.claim(lock, holder);
    await space.open(page, "locks");
    await row(page, "invoices").first().waitFor();
    await during(space, async (changes) => {
      await page.getByRole("searchbox").click();
      for (const letter of "invoices/two") {
        const before = changes();
        await page.keyboard.type(letter);
        // Unless the machine is busy, there are more than 20 changes per second.
        await until(
          "there are five more changes",
          () => changes() >= before + 5,
        );
      }
      assert.equal(
        await page.getByRole("searchbox").inputValue(),
        "invoices/two",
      );
      assert.ok(
        await page
          .getByRole("searchbox")
          .evaluate((field) => field === document.activeElement),
      );
      await until(
        "one row is left",
        async () => (await page.locator(".row").count()) === 1,
      );
    });
  },

  "the row under the pointer stays for 5 s of changes": async (page, space) => {
    const holder = await space.session("quiet");
    for (let at = 0; at < 4; at++) await space.claim(`busy-5-x${at}`, holder);
    await space.open(page, "locks");
    const target = row(page, "busy-5-x2");
    await target.hover();
    const place = () =>
      target.evaluate((node) => node.getBoundingClientRect().top);
    const before = await place(),
      end = Date.now() + 5000;
    await during(space, async () => {
      while (Date.now() < end) assert.equal(await place(), before);
      // Removed entries also stay in place, with a line through them.
      await space.send("DELETE", `/locks/busy-5-x2/claims/${claimId(holder)}`);
      await page.locator(".row.gone", { hasText: "busy-5-x2" }).waitFor();
      assert.equal(await place(), before);
    });
    await page.mouse.move(0, 0);
    await target.waitFor({ state: "detached" });
  },

  "5,000 locks: fewer than 60 rows in the document, a drawing under 50 ms":
    async (page, space) => {
      const holder = await space.session("hoarder");
      // Transactions are faster than 5,000 separate requests.
      const folder = `/${space.name}/locks/customers%2F`;
      const puts = (at) =>
        Array.from({ length: 50 }, (_, place) => ({
          request_put: {
            key: btoa(`${folder}${10_000 + at * 50 + place}/${holder}`),
            lease: BigInt(`0x${holder}`).toString(),
          },
        }));
      await Promise.all(
        Array.from({ length: 100 }, (_, at) =>
          sendToMember("POST", "/v3/kv/txn", { success: puts(at) }),
        ),
      );
      await space.open(page, "locks");
      await page.getByText("5,000").waitFor();
      // Only count time on the page's thread, since other processes share the machine.
      const devtools = await page.context().newCDPSession(page);
      await devtools.send("Performance.enable", { timeDomain: "threadTicks" });
      const spent = async () =>
        (await devtools.send("Performance.getMetrics")).metrics.find(
          ({ name }) => name === "TaskDuration",
        ).value * 1000;
      const before = await spent();
      const rows = await page.evaluate(() =>
        Array.from({ length: 20 }, (_, at) => {
          const main = document.querySelector("main");
          main.scrollTop = at * 9000;
          main.dispatchEvent(new Event("scroll"));
          return document.querySelectorAll(".row").length;
        }),
      );
      const drawing = ((await spent()) - before) / rows.length;
      assert.ok(drawing < 50, `${drawing} ms`);
      assert.ok(Math.max(...rows) < 60, `${rows}`);
      await page.locator("main").evaluate((main) => {
        main.scrollTop = main.scrollHeight;
      });
      await row(page, "customers/14999").waitFor();
    },
};
