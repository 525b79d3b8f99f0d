// Draws the console's shell and the current view, and handles keyboard shortcuts.
import {
  actionButton,
  auth,
  closeDialog,
  confirm,
  connection,
  dismissDialog,
  dismissToast,
  draw,
  drawSoon,
  errorText,
  guarded,
  href,
  inputField,
  isSilent,
  keyLabel,
  knownNamespaces,
  modal,
  nameProps,
  navigate,
  onDraw,
  openDialog,
  page,
  pane,
  polledMe,
  problemLink,
  readUrl,
  root,
  staleSource,
  toasts,
} from "./app.js";
import { health, polledCluster } from "./attention.js";
import {
  button,
  find,
  formatTime,
  h,
  icon,
  link,
  moveFocus,
  options,
  pollLeases,
  render,
  seats,
} from "./components.js";
import { palette } from "./palette.js";
import { signInForm } from "./sign-in.js";
import * as access from "./views/access.js";
import * as configuration from "./views/configuration.js";
import * as elections from "./views/elections.js";
import * as flags from "./views/flags.js";
import * as keys from "./views/keys.js";
import * as locks from "./views/locks.js";
import * as overview from "./views/overview.js";
import * as queues from "./views/queues.js";
import * as sessions from "./views/sessions.js";

/** @type {Record<string, View>} */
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
};
const groups = [
  ["overview"],
  ["locks", "elections", "sessions", "queues"],
  ["configuration", "flags", "keys"],
];
const viewsByLetter = Object.fromEntries(
  Object.keys(views).map((id) => [id[0], id]),
);

const openSearch = () => palette(views);

/** @param {string} id */
const viewLink = (id) =>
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

/** @param {Api["Me"]} [me] */
const signedInAs = (me) =>
  me?.authentication &&
  h("a.me", { href: href("access") }, me.user ?? me.subject);

let isMenuOpen = false;

/** @param {Source<Api["Cluster"]>} cluster */
function sidebar(cluster) {
  const status = isSilent()
    ? "Offline"
    : staleSource()
      ? "Out of date"
      : cluster.value || cluster.error?.status
        ? "Live"
        : "Loading";
  /** @param {EventOf<Event, HTMLInputElement>} event */
  const choose = ({ target }) => {
    if (target.value) return navigate(href(page.view, [], {}, target.value));
    target.value = page.ns;
    chooseNamespace();
  };
  return h(
    "nav.side",
    { class: isMenuOpen && "open", "aria-label": "Main navigation" },
    h(
      "a.brand",
      { href: href("overview"), class: isSilent() && "old" },
      seats(cluster.value?.members),
      "Quorate",
    ),
    h(
      "label.namespace",
      h("span", "Namespace"),
      h(
        "select",
        { onchange: choose, value: page.ns },
        options(knownNamespaces().map((name) => [name, name])),
        h("option", { value: "" }, "Other…"),
      ),
    ),
    h(
      "button.find",
      { onclick: openSearch },
      icon("search"),
      "Search",
      h("kbd", /Mac/.test(navigator.platform) ? "⌘K" : "Ctrl K"),
    ),
    groups.map((ids) => h("div", ids.map(viewLink))),
    h(
      "div",
      viewLink("access"),
      link(`${root}docs`, icon("reference"), "API reference"),
    ),
    h(
      "footer",
      signedInAs(polledMe()),
      h("span.live", { class: status !== "Live" && "warn" }, status),
      button(isDark() ? "Light" : "Dark", toggleTheme, {
        class: "plain",
        "aria-label": `Switch to ${isDark() ? "light" : "dark"} theme`,
      }),
      button("?", showShortcuts, {
        class: "plain",
        "aria-label": "Keyboard shortcuts",
      }),
    ),
  );
}

const chooseNamespace = () =>
  confirm({
    title: "Switch namespace",
    text: "Namespaces are created automatically the first time you write to them.",
    fields: (form) =>
      inputField("Namespace", form, "name", {
        autofocus: true,
        ...nameProps,
      }),
    action: "Switch",
    run: async ({ name }) => navigate(href(page.view, [], {}, name)),
  });

/**
 * Renders a warning when the data on screen is stale, with links to the other members' consoles.
 *
 * @param {Source<Api["Cluster"]>} source
 */
function warning(source) {
  const cluster = source.value;
  if (isSilent()) {
    const others =
      cluster?.members.filter(
        ({ id, reachable }) => reachable && id !== cluster.served_by,
      ) ?? [];
    const links = others.map(({ name, client_urls: [url] }, index) => [
      index > 0 && " or ",
      link(`${url}/console${location.hash}`, name),
    ]);
    return h(
      "div.lost",
      { key: "lost", role: "status" },
      h("b", "Connection lost."),
      ` Showing data from ${formatTime(connection.lastResponseAt)}. `,
      links.length > 0 && ["Try the console on ", links, "."],
    );
  }
  const { severity, headline, text } = health(source);
  const isBad = severity === "bad" && page.view !== "overview";
  const stale = staleSource();
  return (
    (isBad || stale) &&
    h(
      "div.lost",
      { key: "lost", role: "status", class: isBad && "bad" },
      isBad && h("p", link(href("overview"), `${headline}.`), ` ${text}`),
      stale &&
        h(
          "p",
          `Last updated at ${formatTime(stale.receivedAt)}. Couldn’t refresh: ${errorText(stale.error)}`,
        ),
    )
  );
}

const bottomBar = () =>
  h(
    "nav.bottom",
    { "aria-label": "Quick navigation" },
    ["overview", "locks", "configuration"].map(viewLink),
    h("button", { onclick: openSearch }, icon("search"), "Search"),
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

/**
 * Renders a modal dialog. Without `onDismiss`, the user can't close it.
 *
 * @param {string} key
 * @param {Modal} modal
 * @param {() => void} [onDismiss]
 */
const dialog = (key, { show, isWide }, onDismiss) =>
  h(
    "dialog",
    {
      key,
      class: isWide && "wide",
      "aria-label": "Dialog",
      oncancel: (event) => {
        event.preventDefault();
        onDismiss?.();
      },
      // Browsers close the dialog anyway if Esc is pressed twice.
      /** @param {EventOf<Event, HTMLDialogElement>} event */
      onclose: ({ target }) => target.isConnected && target.showModal(),
      // A click would also fire when a text selection is dragged out onto the backdrop.
      /** @param {EventOf<PointerEvent>} event */
      onpointerdown: ({ target }) => {
        pressedElement = target;
      },
      onclick: ({ target, detail }) => {
        if (
          target.tagName === "DIALOG" &&
          target === pressedElement &&
          detail < 2
        )
          onDismiss?.();
      },
      /** @param {HTMLDialogElement} node */
      ready: (node) => {
        node.showModal();
        /** @type {HTMLElement} */
        const first = node.querySelector("[autofocus]");
        first?.focus();
      },
    },
    guarded(show),
  );

/** @type {HTMLElement} */
let pressedElement;

/** @param {Toast} toast */
const toastView = (toast) =>
  h(
    "div",
    { key: toast.id, class: toast.isBad && "bad" },
    h("span", toast.text),
    problemLink(toast.link),
    toast.undo &&
      actionButton("Undo", () => toast.undo().then(() => dismissToast(toast)), {
        class: "plain",
      }),
    button(icon("close"), () => dismissToast(toast), {
      class: "plain",
      "aria-label": "Dismiss",
    }),
  );

onDraw(() => {
  const view = views[page.view] ?? overview;
  render(document.getElementById("console"), [
    auth.needsSignIn ? dialog("sign-in", { show: signInForm }) : shell(view),
    h(
      "div.toasts",
      { role: "status", key: "toasts" },
      toasts().slice(-3).map(toastView),
    ),
  ]);
  measure();
  document.title = `${keyLabel(page.parts.at(-1) ?? view.title)} · ${page.ns} · Quorate`;
});

/**
 * Renders a view with the navigation around it.
 *
 * @param {View} view
 */
function shell(view) {
  /** @type {Source<Api["Cluster"]>} */
  const cluster = polledCluster();
  // The sidebar and the warning come last, since they report on the data that everything else uses.
  const content = guarded(view.show, {
    wrap: (child) => h("section.list", child),
  });
  const question = modal && dialog("question", modal, dismissDialog);
  pollLeases();
  setFavicon(health(cluster).severity ?? "good");
  return [
    sidebar(cluster),
    warning(cluster),
    h(
      "main",
      {
        key: "main",
        class: isSilent() && "old",
        // The keyboard can only scroll a pane that has focus, and the overview of a healthy cluster
        // may not have any links to focus.
        tabindex: page.view === "overview" && 0,
        onscroll,
        ready: (main) => new ResizeObserver(drawSoon).observe(main),
      },
      content,
    ),
    bottomBar(),
    question,
  ];
}

/** @param {EventOf<Event>} event */
const onscroll = ({ target }) => {
  pane.scrollTop = target.scrollTop;
  draw();
};

/**
 * Colors the favicon to reflect the cluster's status.
 *
 * @param {Severity} severity
 */
function setFavicon(severity) {
  const colour = { good: "%230b7a4b", warn: "%23c98500", bad: "%23c4362a" }[
    severity
  ];
  const seats = `<path d='M5 21h0M16 9h0M27 21h0' stroke='${colour}' stroke-width='9.6' stroke-linecap='round'/>`;
  const icon = find("link[rel=icon]");
  if (icon.title !== severity)
    Object.assign(icon, {
      title: severity,
      href: `data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 32 32'>${seats}</svg>`,
    });
}

// Measures the page for the tables, and redraws if the size has changed.
function measure() {
  if (auth.needsSignIn) return;
  const { clientHeight: height, scrollTop } = find("main");
  const width = find(".list").clientWidth;
  const rowsTop = find(".rows")?.offsetTop ?? pane.rowsTop;
  if (
    rowsTop !== pane.rowsTop ||
    width !== pane.width ||
    height !== pane.height ||
    scrollTop !== pane.scrollTop
  )
    drawSoon();
  Object.assign(pane, { rowsTop, width, height, scrollTop });
}

// ---- Keyboard

const shortcuts = {
  "Ctrl K": "Search everything",
  "/": "Filter the current list",
  "J K or ↓ ↑": "Select the next or previous row",
  Enter: "Open the selected row",
  Esc: "Close the dialog or panel",
  ...Object.fromEntries(
    Object.entries(viewsByLetter).map(([letter, id]) => [
      `G ${letter.toUpperCase()}`,
      `Go to ${views[id].title}`,
    ]),
  ),
  "?": "Show keyboard shortcuts",
};
const showShortcuts = () =>
  openDialog({
    show: () =>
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
        h("footer", button("Close", closeDialog, { autofocus: true })),
      ),
  });

const CHORD_MS = 1200;

/** @type {Record<string, number>} */
const moves = { j: 1, ArrowDown: 1, k: -1, ArrowUp: -1 };
let chordStartedAt = 0;
addEventListener("keydown", (event) => {
  const { key } = event;
  const target = /** @type {HTMLElement} */ (event.target);
  const isTyping = target.matches?.("input, textarea, select");
  const hasModifier = event.metaKey || event.ctrlKey;
  if (auth.needsSignIn) return;
  if (hasModifier && key.toLowerCase() === "k" && !modal?.holdsWork)
    openSearch();
  else if (modal || hasModifier || event.altKey) return;
  else if (key === "Escape" && isTyping) target.blur();
  else if (key === "Escape") find(".panel > header a")?.click();
  else if (isTyping) return;
  else if (Date.now() - chordStartedAt < CHORD_MS && viewsByLetter[key]) {
    chordStartedAt = 0;
    navigate(href(viewsByLetter[key]));
  } else if (key === "g") chordStartedAt = Date.now();
  else if (key === "/") find(".search input")?.focus();
  else if (key === "?") showShortcuts();
  else if (key in moves) moveFocus(moves[key]);
  else return;
  event.preventDefault();
});

// ---- Light and dark themes
//
// We follow the system's theme unless the user overrides it.

const isDark = () =>
  localStorage.scheme
    ? localStorage.scheme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
function toggleTheme() {
  document.documentElement.dataset.scheme = localStorage.scheme = isDark()
    ? "light"
    : "dark";
  draw();
}
if (localStorage.scheme)
  document.documentElement.dataset.scheme = localStorage.scheme;

addEventListener("hashchange", () => {
  const before = page.view + page.ns;
  const selected = find(".row [aria-current]");
  readUrl();
  if (before !== page.view + page.ns) {
    find("main")?.scrollTo(0, 0);
    pane.scrollTop = 0;
    toasts()
      .filter(({ isBad }) => isBad)
      .forEach(dismissToast);
  }
  dismissDialog();
  // When the details are closed, return the focus to their row.
  if (document.activeElement === document.body)
    selected?.focus({ preventScroll: true });
});
setInterval(() => {
  if (!document.hidden) drawSoon();
}, 1000);
readUrl();
draw();
