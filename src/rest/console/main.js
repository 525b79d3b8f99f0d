// The console: its frame, keyboard shortcuts, and the current view.
import {
  alert,
  ask,
  bind,
  close,
  confirm,
  draw,
  drawSoon,
  explain,
  go,
  href,
  isSilent,
  line,
  live,
  onChange,
  onDraw,
  open,
  page,
  pane,
  question,
  readAddress,
  said,
  settle,
  signIn,
  unsay,
  who,
} from "./app.js";
import { health } from "./attention.js";
import { palette } from "./palette.js";
import {
  askLeases,
  button,
  clock,
  field,
  find,
  h,
  icon,
  link,
  render,
  seats,
  step,
} from "./parts.js";
import * as access from "./views/access.js";
import * as configuration from "./views/configuration.js";
import * as elections from "./views/elections.js";
import * as flags from "./views/flags.js";
import * as keys from "./views/keys.js";
import * as locks from "./views/locks.js";
import * as overview from "./views/overview.js";
import * as queues from "./views/queues.js";
import * as reference from "./views/reference.js";
import * as sessions from "./views/sessions.js";

const views = {
  overview,
  locks,
  elections,
  sessions,
  queues,
  configuration,
  flags,
  keys,
  access,
  reference,
};
const groups = [
  ["overview"],
  ["locks", "elections", "sessions", "queues"],
  ["configuration", "flags", "keys"],
  ["access", "reference"],
];
const letters = Object.fromEntries(Object.keys(views).map((id) => [id[0], id]));

const search = () => palette(views);
const tab = (id) =>
  h(
    "a",
    {
      href: href(id),
      "aria-current": page.view === id && "page",
      onclick: () => {
        isMenuOpen = false;
      },
    },
    icon(id),
    views[id].title,
  );

let isMenuOpen = false;

function side(members) {
  // Only administrators may list all namespaces; other users enter the name of
  // theirs.
  const known = live("v1/namespaces?limit=1000", 15000).items,
    names = [...new Set([page.ns, ...known.map(({ name }) => name)])].sort();
  const choose = ({ target }) => {
    if (target.value) return go(href(page.view, [], {}, target.value));
    target.value = page.ns;
    another();
  };
  return h(
    "nav.side",
    { class: isMenuOpen && "open", "aria-label": "Views" },
    h(
      "a.brand",
      { href: href("overview"), class: isSilent() && "old" },
      seats(members),
      "Quorate",
    ),
    h(
      "label.namespace",
      h("span", "Namespace"),
      h(
        "select",
        { onchange: choose },
        names.map((name) =>
          h(
            "option",
            { key: name, value: name, selected: name === page.ns },
            name,
          ),
        ),
        h("option", { value: "" }, "Another…"),
      ),
    ),
    h(
      "button.find",
      { onclick: search },
      icon("search"),
      "Search",
      h("kbd", /Mac/.test(navigator.platform) ? "⌘K" : "Ctrl K"),
    ),
    groups.map((ids) => h("div", ids.map(tab))),
    h(
      "footer",
      who.user !== undefined &&
        live("v1/me", 10000).value?.authentication &&
        h("a.me", { href: href("access") }, who.user || "signed in by token"),
      h(
        "span.live",
        { class: (isSilent() || !members) && "warn" },
        isSilent() ? "Silent" : members ? "Live" : "Loading",
      ),
      button(isDark() ? "Light" : "Dark", turnLight, { class: "plain" }),
      button("?", keyboard, { class: "plain", "aria-label": "Keyboard" }),
    ),
  );
}

const another = () =>
  confirm({
    title: "Open another namespace",
    text: "A namespace exists once it has data.",
    more: (form) =>
      field(
        "Namespace",
        "input",
        bind(form, "name", {
          autofocus: true,
          required: true,
          pattern: "[^/]+",
        }),
      ),
    action: "Open",
    run: async ({ name }) => go(href(page.view, [], {}, name)),
  });

// Warns about old data, with links to the consoles of the other members.
function warning(cluster) {
  if (isSilent()) {
    const others =
      cluster?.members.filter(
        ({ id, answers }) => answers && id !== cluster.answered_by,
      ) ?? [];
    const links = others.map(({ name, client_urls: [url] }, at) => [
      at > 0 && " or ",
      link(`${url}/console${location.hash}`, name),
    ]);
    return h(
      "div.lost",
      { key: "lost", role: "status" },
      h("b", `No answer since ${clock(line.heard)}.`),
      " You are looking at the state of that moment. ",
      links.length > 0 && ["Try ", links, "."],
    );
  }
  const { level, word, text } = cluster ? health(cluster) : {};
  return (
    level === "bad" &&
    page.view !== "overview" &&
    h(
      "div.lost.bad",
      { key: "lost", role: "status" },
      link(href("overview"), `${word}.`),
      ` ${text}`,
    )
  );
}

const tabs = () =>
  h(
    "nav.bottom",
    { "aria-label": "Most used" },
    ["overview", "locks", "configuration"].map(tab),
    h("button", { onclick: search }, icon("search"), "Search"),
    h(
      "button",
      {
        "aria-expanded": String(isMenuOpen),
        onclick: () => {
          isMenuOpen = !isMenuOpen;
          draw();
        },
      },
      icon("menu"),
      "More",
    ),
  );

// Without `leave`, the dialog cannot be closed.
const dialog = (key, content, leave) =>
  h(
    "dialog",
    {
      key,
      class: question.isWide && leave && "wide",
      "aria-label": "Dialog",
      oncancel: (event) => {
        event.preventDefault();
        leave?.();
      },
      onclick: (event) => {
        if (event.target.tagName === "DIALOG") leave?.();
      },
      ready: (node) => {
        node.showModal();
        node.querySelector("[autofocus]")?.focus();
      },
    },
    content(),
  );

const message = (said) =>
  h(
    "div",
    { key: said.id, class: said.isBad && "bad" },
    h("span", said.text),
    explain(said.link),
    said.undo &&
      button(
        "Undo",
        () => {
          said.undo();
          unsay(said);
        },
        { class: "plain" },
      ),
    button(icon("close"), () => unsay(said), {
      class: "plain",
      "aria-label": "Dismiss",
    }),
  );

onDraw(() => {
  const view = views[page.view] ?? overview,
    cluster = live("v1/cluster", 2000).value,
    content = shown(view);
  askLeases();
  render(document.getElementById("console"), [
    side(cluster?.members),
    warning(cluster),
    h(
      "main",
      {
        key: "main",
        class: isSilent() && "old",
        onscroll,
        ready: (main) => new ResizeObserver(drawSoon).observe(main),
      },
      content,
    ),
    tabs(),
    question.show && dialog("question", question.show, close),
    who.isWanted && dialog("sign-in", signInFirst),
    h("div.said", { role: "status", key: "said" }, said.slice(-3).map(message)),
  ]);
  settle();
  measure();
  document.title = `${page.parts.at(-1) ?? view.title} · ${page.ns} · Quorate`;
  sign(isSilent() ? "warn" : cluster ? health(cluster).level : "good");
});

const onscroll = ({ target }) => {
  pane.top = target.scrollTop;
  draw();
};

// Contains the error of a view, so that the other views remain usable.
function shown(view) {
  try {
    return view.show();
  } catch (error) {
    console.error(error);
    return h(
      "section.list",
      h("div.empty", h("h2", "This cannot be shown"), error.message),
    );
  }
}

// The tab's icon shows the state of the cluster too.
function sign(level) {
  const colour = { good: "%230b7a4b", warn: "%23c98500", bad: "%23c4362a" }[
    level
  ];
  const seats = `<path d='M5 21h0M16 9h0M27 21h0' stroke='${colour}' stroke-width='9.6' stroke-linecap='round'/>`;
  const icon = find("link[rel=icon]");
  if (icon.title !== level)
    Object.assign(icon, {
      title: level,
      href: `data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 32 32'>${seats}</svg>`,
    });
}

// Measures the page for tables, and draws the view again if the size has
// changed.
function measure() {
  const height = find("main").clientHeight,
    width = find(".list").clientWidth;
  const rows = find(".rows")?.offsetTop ?? pane.rows;
  if (rows !== pane.rows || width !== pane.width || height !== pane.height)
    drawSoon();
  Object.assign(pane, { rows, width, height });
}

// ---- Signing in

const form = {};
async function enter(event) {
  event.preventDefault();
  form.error = undefined;
  try {
    await signIn(form.user ?? "", form.secret);
    form.secret = "";
    // An access token may belong to another namespace than the current one.
    const { namespace } = await ask("GET", "v1/me");
    if (namespace && page.ns === "default")
      go(href(page.view, [], {}, namespace));
  } catch (error) {
    form.error = error;
  }
  draw();
}

const signInFirst = () =>
  h(
    "form.question",
    { onsubmit: enter },
    h("h2", "Sign in"),
    h(
      "p",
      "Use a cluster user, or leave the name empty and paste an access token.",
    ),
    field(
      "Name",
      "input",
      bind(form, "user", { autocomplete: "username", autofocus: true }),
    ),
    field(
      form.user ? "Password" : "Password or token",
      "input",
      bind(form, "secret", {
        type: "password",
        autocomplete: "current-password",
        required: true,
      }),
    ),
    alert(form.error),
    h("footer", h("button.primary", "Sign in")),
  );

// ---- Keyboard

const shortcuts = {
  "Ctrl K": "Search everything",
  "/": "Filter this list",
  "J K or ↓ ↑": "Move through the list",
  Enter: "Open",
  Esc: "Close",
  ...Object.fromEntries(
    Object.entries(letters).map(([letter, id]) => [
      `G ${letter.toUpperCase()}`,
      views[id].title,
    ]),
  ),
  "?": "These shortcuts",
};
const keyboard = () =>
  open(() =>
    h(
      "div.question",
      h("h2", "Keyboard shortcuts"),
      h(
        "dl",
        Object.entries(shortcuts).map(([keys, what]) =>
          h(
            "div",
            h(
              "dt",
              keys
                .split(" ")
                .map((key) => (key === "or" ? " or " : h("kbd", key))),
            ),
            h("dd", what),
          ),
        ),
      ),
      h("footer", button("Close", close, { autofocus: true })),
    ),
  );

const CHORD_MS = 1200;
const moves = { j: 1, ArrowDown: 1, k: -1, ArrowUp: -1 };
let going = 0;
addEventListener("keydown", (event) => {
  const { key, target } = event,
    isTyping = target.matches?.("input, textarea, select"),
    isChord = event.metaKey || event.ctrlKey;
  if (who.isWanted) return;
  if (isChord && key.toLowerCase() === "k") search();
  else if (question.show || isChord || event.altKey) return;
  else if (key === "Escape")
    isTyping ? target.blur() : find(".panel > header a")?.click();
  else if (isTyping) return;
  else if (Date.now() - going < CHORD_MS && letters[key]) {
    going = 0;
    go(href(letters[key]));
  } else if (key === "g") going = Date.now();
  else if (key === "/") find(".search input")?.focus();
  else if (key === "?") keyboard();
  else if (key in moves) step(moves[key]);
  else return;
  event.preventDefault();
});

// ---- Light or dark; the system's choice unless changed

const isDark = () =>
  localStorage.scheme
    ? localStorage.scheme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
function turnLight() {
  document.documentElement.dataset.scheme = localStorage.scheme = isDark()
    ? "light"
    : "dark";
  draw();
}
if (localStorage.scheme)
  document.documentElement.dataset.scheme = localStorage.scheme;

addEventListener("hashchange", () => {
  question.show = undefined;
  const before = page.view + page.ns,
    selected = find(".row [aria-current]");
  readAddress();
  if (before !== page.view + page.ns) {
    find("main").scrollTop = pane.top = 0;
    said.filter(({ isBad }) => isBad).forEach(unsay);
  }
  draw();
  // Closing the details moves the focus back to their row.
  if (document.activeElement === document.body)
    selected?.focus({ preventScroll: true });
});
onChange(drawSoon);
setInterval(() => {
  if (!document.hidden) drawSoon();
}, 1000);
readAddress();
draw();
