// Search across all named resources.
import {
  api,
  close,
  draw,
  enc,
  go,
  href,
  live,
  open,
  page,
  routeOf,
} from "./app.js";
import { h, icon, kindName, name } from "./components.js";

let text = "";
let at = 0;

/** @param {Record<string, View>} views */
function results(views) {
  const word = text.trim().toLowerCase();
  /** @type {Resource[]} */
  const found = word
    ? live(api(`resources?match=${enc(word)}&limit=12`), 5000).items
    : [];
  /** @type {Api["NamespaceDocument"][]} */
  const namespaces = live("v1/namespaces?limit=1000", 15000).items;
  return [
    ...found.map(({ kind, name: what, resource }) => {
      const { view, url } = routeOf(resource);
      return { what: name(what), kind: kindName(kind), icon: view, url };
    }),
    ...Object.entries(views)
      .filter(([, { title }]) => title.toLowerCase().includes(word))
      .map(([id, { title }]) => ({
        what: title,
        kind: "View",
        icon: id,
        url: href(id),
      })),
    ...namespaces
      .filter(
        (namespace) =>
          namespace.name !== page.ns && word && namespace.name.includes(word),
      )
      .map((namespace) => ({
        what: namespace.name,
        kind: "Namespace",
        icon: "keys",
        url: href(page.view, [], {}, namespace.name),
      })),
  ];
}

/** @param {Record<string, View>} views */
export function palette(views) {
  text = "";
  at = 0;
  open(() => {
    const all = results(views);
    at = Math.min(at, Math.max(0, all.length - 1));
    /** @param {{ url: string }} result */
    const take = ({ url }) => {
      close();
      go(url);
    };
    /** @param {KeyboardEvent} event */
    const keys = (event) => {
      const by = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (event.key === "Enter" && all[at]) take(all[at]);
      else if (by) at = (at + by + all.length) % all.length;
      else return;
      event.preventDefault();
      draw();
      document
        .getElementById(`found-${at}`)
        ?.scrollIntoView({ block: "nearest" });
    };
    return h(
      "div.palette",
      h(
        "label",
        icon("search"),
        h("input", {
          autofocus: true,
          role: "combobox",
          "aria-expanded": true,
          "aria-controls": "found",
          "aria-activedescendant": all.length > 0 && `found-${at}`,
          placeholder: `Search ${page.ns}`,
          "aria-label": "Search",
          onkeydown: keys,
          oninput: (event) => {
            text = event.target.value;
            at = 0;
            draw();
          },
        }),
      ),
      h(
        "ul",
        { id: "found", role: "listbox", "aria-label": "Results" },
        all.map((found, index) =>
          h(
            "li",
            {
              id: `found-${index}`,
              role: "option",
              "aria-selected": String(index === at),
              onclick: () => take(found),
            },
            icon(found.icon),
            h("span", found.what),
            h("span.quiet", found.kind),
          ),
        ),
      ),
      text && !all.length && h("p.quiet", `Nothing in ${page.ns} matches.`),
    );
  }, true);
}
