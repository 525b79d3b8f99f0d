// Searches across all named resources.
import {
  apiPath,
  closeDialog,
  draw,
  enc,
  errorText,
  href,
  keyHref,
  keyLabel,
  knownNamespaces,
  navigate,
  openDialog,
  page,
  polled,
  routeOf,
} from "./app.js";
import { h, icon, kindName, resourceName } from "./components.js";
import { findKeys } from "./views/key-search.js";

const RESULTS_MAX = 12;

/**
 * Returns the resources, keys, pages, and namespaces that match the query, along with the sources
 * that we searched.
 *
 * @param {Record<string, View>} views
 * @param {string} query
 */
function search(views, query) {
  const word = query.trim().toLowerCase();
  /** @type {ListSource<Resource>} */
  const resources =
    word &&
    polled(apiPath(`resources?match=${enc(word)}&limit=${RESULTS_MAX}`));
  const { keys, sources } = word
    ? findKeys(query.trim(), RESULTS_MAX)
    : { keys: [], sources: [] };
  // Enter opens the first result, so `jobs` has to come before `jobs.dead`.
  const named = (resources.items ?? []).toSorted(
    (a, b) =>
      Number(b.name.toLowerCase() === word) -
      Number(a.name.toLowerCase() === word),
  );
  const results = [
    ...named.map(({ kind, name, resource }) => {
      const { view, url } = routeOf(resource);
      return {
        what: resourceName(name),
        kind: kindName(kind),
        icon: view,
        url,
      };
    }),
    ...Object.entries(views)
      .filter(([, { title }]) => title.toLowerCase().includes(word))
      .map(([id, { title }]) => ({
        what: title,
        kind: "Page",
        icon: id,
        url: href(id),
      })),
    ...keys.map((key) => ({
      what: resourceName(keyLabel(key)),
      kind: "Key",
      icon: "keys",
      url: keyHref(key),
    })),
    ...knownNamespaces()
      .filter(
        (name) => name !== page.ns && word && name.toLowerCase().includes(word),
      )
      .map((name) => ({
        what: name,
        kind: "Namespace",
        icon: "keys",
        url: href(page.view, [], {}, name),
      })),
  ];
  return {
    options: [
      ...new Map(results.map((result) => [result.url, result])).values(),
    ],
    sources: word ? [resources, ...sources] : [],
  };
}

/**
 * Says whether the results may be incomplete, and why.
 *
 * @param {Source[]} sources
 * @param {boolean} hasResults
 */
function status(sources, hasResults) {
  const { error } = sources.find((source) => source.error) ?? {};
  if (sources.some((source) => !source.value && !source.error))
    return "Searching…";
  if (error)
    return `Some results may be missing: ${errorText(error, "search everything")}`;
  return !hasResults && `No results in ${page.ns}.`;
}

/**
 * Opens the search dialog.
 *
 * @param {Record<string, View>} views
 */
export function palette(views) {
  let query = "";
  let selectedIndex = 0;
  const show = () => {
    const { options, sources } = search(views, query);
    selectedIndex = Math.min(selectedIndex, Math.max(0, options.length - 1));
    /** @param {{ url: string }} result */
    const openResult = ({ url }) => {
      closeDialog();
      navigate(url);
    };
    /** @param {KeyboardEvent} event */
    const onkeydown = (event) => {
      const offset = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (event.key === "Enter" && options[selectedIndex])
        openResult(options[selectedIndex]);
      else if (offset)
        selectedIndex =
          (selectedIndex + offset + options.length) % options.length;
      else return;
      event.preventDefault();
      draw();
      document
        .getElementById(`found-${selectedIndex}`)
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
          "aria-activedescendant":
            options.length > 0 && `found-${selectedIndex}`,
          placeholder: `Search in ${page.ns}, or type the start of a key`,
          "aria-label": "Search",
          value: query,
          onkeydown,
          oninput: (event) => {
            query = event.target.value;
            selectedIndex = 0;
            draw();
          },
        }),
      ),
      h(
        "ul",
        { id: "found", role: "listbox", "aria-label": "Search results" },
        options.map((found, index) =>
          h(
            "li",
            {
              id: `found-${index}`,
              role: "option",
              "aria-selected": String(index === selectedIndex),
              onclick: () => openResult(found),
            },
            icon(found.icon),
            h("span", found.what),
            h("span.quiet", found.kind),
          ),
        ),
      ),
      h("p.quiet", { role: "status" }, status(sources, options.length > 0)),
    );
  };
  openDialog({ show, isWide: true });
}
