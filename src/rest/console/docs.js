// Starts Swagger UI on the page /docs.

const root = new URL("..", import.meta.url).href;

/**
 * Sends a request through the proxy that served this page. The servers in the
 * OpenAPI document lack the path that a proxy may add.
 * @param {{ url: string, loadSpec?: boolean }} request
 */
function addPathPrefix(request) {
  if (!request.loadSpec) {
    const { pathname, search } = new URL(request.url, root);
    request.url = root + pathname.slice(1) + search;
  }
  return request;
}

/** The groups that come first. */
const mainTags = ["locks", "elections", "configuration"];

/** @param {string} tag */
const rank = (tag) =>
  mainTags.includes(tag) ? mainTags.indexOf(tag) : mainTags.length;

/**
 * Keeps the operations that have each word in their method, path or summary.
 * Swagger UI's own filter searches only the names of groups.
 * @param {any} groups an Immutable.js map from tags to groups
 * @param {string} phrase
 */
function opsFilter(groups, phrase) {
  const words = phrase.toLowerCase().split(/\s+/);
  /** @param {any} entry */
  const matches = (entry) => {
    const summary = entry.getIn(["operation", "summary"]);
    const text = `${entry.get("method")} ${entry.get("path")} ${summary}`;
    return words.every((word) => text.toLowerCase().includes(word));
  };
  return groups
    .map((/** @type {any} */ group) =>
      group.set("operations", group.get("operations").filter(matches)),
    )
    .filter((/** @type {any} */ group) => group.get("operations").size > 0);
}

/**
 * A plugin of Swagger UI with the search field.
 * @param {any} system
 */
function search({ React, getSystem }) {
  const FilterContainer = () =>
    React.createElement("input", {
      type: "search",
      className: "search",
      placeholder: "Search operations",
      "aria-label": "Search operations",
      onChange: (/** @type {{ target: HTMLInputElement }} */ { target }) =>
        getSystem().layoutActions.updateFilter(target.value),
    });
  return { fn: { opsFilter }, components: { FilterContainer } };
}

SwaggerUIBundle({
  dom_id: "#docs",
  url: `${root}openapi.json`,
  deepLinking: true,
  docExpansion: "list",
  defaultModelsExpandDepth: 0,
  plugins: [search],
  tagsSorter: (/** @type {string} */ a, /** @type {string} */ b) =>
    rank(a) - rank(b),
  tryItOutEnabled: true,
  // The default sends the document's URL to a public service.
  validatorUrl: null,
  requestInterceptor: addPathPrefix,
});
