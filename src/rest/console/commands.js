// Renders shell commands that people can copy.
import { showToast } from "./actions.js";
import { auth, root } from "./api.js";
import { button, h } from "./dom.js";

/**
 * Quotes `text` for the shell if necessary.
 *
 * @param {string} text
 */
export const shellQuoted = (text) =>
  /^[\w/:.%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

/**
 * Returns the `curl` command that's equivalent to a request, for use in incident notes and scripts.
 *
 * @param {string} method
 * @param {string} path
 * @param {Json} [body]
 * @param {Strings} headers
 */
export function curlCommand(method, path, body, headers = {}) {
  const parts = [shellQuoted(root + path)];
  const { "content-type": type, ...others } = headers;
  const isJson =
    body !== undefined &&
    (typeof body !== "string" || type === "application/json");
  if (method !== (isJson ? "POST" : "GET")) parts.unshift(`-X ${method}`);
  if (auth.token) parts.push('-H "authorization: Bearer $TOKEN"');
  for (const [name, value] of Object.entries(isJson ? others : headers))
    parts.push(`-H ${shellQuoted(`${name}: ${value}`)}`);
  if (isJson)
    parts.push(
      `--json ${shellQuoted(typeof body === "string" ? body : JSON.stringify(body))}`,
    );
  else if (body !== undefined) parts.push(`--data-raw ${shellQuoted(body)}`);
  return `curl ${parts.join(" \\\n  ").replace(/^(-X \w+) \\\n /, "$1")}`;
}

/**
 * Renders a block of code with a Copy button.
 *
 * @param {string} text
 */
export const codeBlock = (text, what = "command") =>
  h(
    "div.code",
    h("pre", { tabindex: 0 }, text),
    button("Copy", copy, { class: "plain", "aria-label": `Copy ${what}` }),
  );

/**
 * Renders a collapsed section with the `curl` command for a request, unless its body is binary.
 *
 * @param {ApiCall} request
 */
export const curlExample = (...request) =>
  !(request[2] instanceof Uint8Array) &&
  h(
    "details",
    h("summary", "Show curl command"),
    codeBlock(curlCommand(...request)),
  );

/**
 * Copies a code block to the clipboard. We use `execCommand` because it works anywhere, whereas
 * `navigator.clipboard` requires HTTPS or localhost.
 *
 * @param {EventOf<MouseEvent>} event
 */
function copy(event) {
  getSelection().selectAllChildren(event.target.previousSibling);
  showToast(
    document.execCommand("copy")
      ? "Copied to clipboard."
      : "Press Ctrl+C to copy the selected text.",
  );
}
