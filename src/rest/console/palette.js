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
  place,
} from "./app.js";
import { called, h, icon, name } from "./parts.js";

let text = "",
  at = 0;

function results(views) {
  const word = text.trim().toLowerCase();
  const found = word
    ? live(api(`resources?match=${enc(word)}&limit=12`), 5000).items
    : [];
  const spaces = live("v1/namespaces?limit=1000", 15000).items;
  return [
    ...found.map(({ kind, name: what, resource }) => {
      const { view, address } = place(resource);
      return { what: name(what), kind: called(kind), sign: view, address };
    }),
    ...Object.entries(views)
      .filter(([, { title }]) => title.toLowerCase().includes(word))
      .map(([id, { title }]) => ({
        what: title,
        kind: "View",
        sign: id,
        address: href(id),
      })),
    ...spaces
      .filter(
        (space) => space.name !== page.ns && word && space.name.includes(word),
      )
      .map((space) => ({
        what: space.name,
        kind: "Namespace",
        sign: "keys",
        address: href(page.view, [], {}, space.name),
      })),
  ];
}

export function palette(views) {
  text = "";
  at = 0;
  open(() => {
    const all = results(views);
    at = Math.min(at, Math.max(0, all.length - 1));
    const take = ({ address }) => {
      close();
      go(address);
    };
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
            icon(found.sign),
            h("span", found.what),
            h("span.quiet", found.kind),
          ),
        ),
      ),
      text && !all.length && h("p.quiet", `Nothing in ${page.ns} matches.`),
    );
  }, true);
}
