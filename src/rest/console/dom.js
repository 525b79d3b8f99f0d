// Implements a virtual DOM. Views return plain objects, and `render` updates the document to match
// them.
//
// We only touch what has changed, so focus, selection, and scroll position all survive an update.
// Strings only ever become text nodes, so stored data can't turn into markup.

const SVG = "http://www.w3.org/2000/svg";

/**
 * Creates a node, as in `h('span.quiet', { title: '…' }, 'text')`. The props are optional.
 *
 * The `key` prop preserves a node's identity when it moves. The `ready` prop is called once, when
 * the node is in the document.
 *
 * @param {string} name
 * @param {Props | Child} [props]
 * @param {...Child} children
 * @returns {VNode}
 */
export function h(name, props, ...children) {
  if (isChild(props)) return h(name, {}, props, ...children);
  const [tag, ...classes] = name.split(".");
  if (classes.length)
    props = {
      ...props,
      class: [...classes, props.class].filter(Boolean).join(" "),
    };
  return { tag, props, children: flatten(children) };
}

/**
 * Returns whether an argument to `h` is a child rather than the props.
 *
 * @param {Props | Child} value
 * @returns {value is Child}
 */
const isChild = (value) =>
  typeof value !== "object" ||
  value === null ||
  "tag" in value ||
  Array.isArray(value);

/**
 * Flattens nested children, dropping absent ones and converting anything that isn't a node to text.
 *
 * @param {Child} child
 * @returns {VNode["children"]}
 */
function flatten(child) {
  if (Array.isArray(child)) return child.flatMap(flatten);
  if (!child && child !== 0) return [];
  return [typeof child === "object" && child.tag ? child : String(child)];
}

/** @param {VNode | string} child */
const keyOf = (child) =>
  typeof child === "string" ? undefined : child.props.key;

export const activeElement = () =>
  /** @type {HTMLElement} */ (document.activeElement);

/**
 * Renders a form control with a label.
 *
 * @param {Child} label
 * @param {string} tag
 * @param {Props} props
 * @param {...Child} children
 */
export const field = (label, tag, props, ...children) =>
  h("label", h("span", label), h(tag, props, ...children));

/**
 * Renders the options of a select from their values and labels.
 *
 * @param {[string | number, Child][]} choices
 */
export const options = (choices) =>
  choices.map(([value, label]) =>
    h("option", { key: value, value: String(value) }, label),
  );

/**
 * Renders a checkbox or radio button with a label.
 *
 * @param {Child} label
 * @param {Props} props
 * @param {string} [kind]
 */
export const choice = (label, props, kind) =>
  h("label.choice", { class: kind }, h("input", props), label);

/**
 * @param {string} href
 * @param {...Child} children
 */
export const link = (href, ...children) => h("a", { href }, children);

/**
 * Renders one of the links in a row of tabs or chips.
 *
 * @param {string} href
 * @param {boolean} isCurrent
 * @param {...Child} children
 */
export const tabLink = (href, isCurrent, ...children) =>
  h("a", { href, "aria-current": isCurrent }, children);

/**
 * @param {Child} text
 * @param {Props["onclick"]} onclick
 * @param {Props} [props]
 */
export const button = (text, onclick, props) =>
  h("button", { type: "button", onclick, ...props }, text);
export const risky = { class: "danger quiet" };

/**
 * @param {string} selector
 * @returns {HTMLElement}
 */
export const find = (selector) => document.querySelector(selector);

/** @param {...Child} children */
export const quiet = (...children) => h("span.quiet", children);

/**
 * Updates the contents of `parent` to match `children`, keeping the focus where it was.
 *
 * @param {Element} parent
 * @param {Child} children
 */
export function render(parent, children) {
  const focused = activeElement();
  patch(parent, flatten(children));
  if (focused !== document.activeElement && focused?.isConnected)
    focused.focus({ preventScroll: true });
}

/**
 * Updates the child nodes of `parent` recursively, reusing existing nodes where possible.
 *
 * @param {Element} parent
 * @param {VNode["children"]} children
 */
function patch(parent, children) {
  if (parent.props?.role === "rowgroup") recycleRows(parent, children);
  const keyed = keyedNodes(parent, children);
  let cursor = parent.firstChild;
  for (const child of children) {
    const key = keyOf(child);
    const name = typeof child === "string" ? "#text" : child.tag;
    const isReusable =
      cursor &&
      cursor.key === undefined &&
      key === undefined &&
      cursor.nodeName.toLowerCase() === name;
    const node =
      (key === undefined ? isReusable && cursor : keyed?.get(key)) ||
      create(name, key, parent);
    if (node === cursor) cursor = cursor.nextSibling;
    else parent.insertBefore(node, cursor);
    if (typeof child === "string") {
      if (node.nodeValue !== child) node.nodeValue = child;
      continue;
    }
    const element = /** @type {HTMLElement} */ (node);
    patch(element, child.children);
    // A select can't take its value until it has its options.
    setProps(element, child.props);
    if (!node.isReady) {
      node.isReady = true;
      child.props.ready?.(element);
    }
  }
  while (cursor) {
    const next = cursor.nextSibling;
    cursor.remove();
    cursor = next;
  }
}

/**
 * If every key is new, as it is after a jump with the scrollbar, reuses the existing rows by giving
 * them the new keys. This lets the browser keep the rows' styles.
 *
 * @param {Element} parent
 * @param {VNode["children"]} children
 */
function recycleRows(parent, children) {
  const rows = [...parent.children];
  const keys = children.map(keyOf);
  if (
    parent.contains(document.activeElement) ||
    rows.some((row) => keys.includes(row.key))
  )
    return;
  rows.slice(0, keys.length).forEach((row, index) => {
    row.key = keys[index];
  });
}

/**
 * Returns the keyed nodes that are staying. The others are removed up front, so that the nodes
 * after them don't have to move.
 *
 * @param {Element} parent
 * @param {VNode["children"]} children
 * @returns {Map<Props["key"], ChildNode>}
 */
function keyedNodes(parent, children) {
  let keyed;
  let wanted;
  for (let node = parent.firstChild, next; node; node = next) {
    next = node.nextSibling;
    if (node.key === undefined) continue;
    wanted ??= new Set(children.map(keyOf));
    if (wanted.has(node.key)) (keyed ??= new Map()).set(node.key, node);
    else node.remove();
  }
  return keyed;
}

/**
 * Creates a text node, an HTML element, or an SVG element.
 *
 * @param {string} name
 * @param {Props["key"]} key
 * @param {Element} parent
 */
function create(name, key, parent) {
  if (name === "#text") return document.createTextNode("");
  const inSvg = name === "svg" || parent.namespaceURI === SVG;
  const node = inSvg
    ? document.createElementNS(SVG, name)
    : document.createElement(name);
  node.key = key;
  return node;
}

/**
 * Applies the props that have changed since the last render.
 *
 * @param {HTMLElement} node
 * @param {Props} props
 */
function setProps(node, props) {
  const before = node.props ?? {};
  for (const name in { ...before, ...props }) {
    const value = props[name];
    if (value === before[name] || name === "key" || name === "ready") continue;
    if (name === "style") setStyle(node, before.style, value);
    else if (name.startsWith("on") || name === "checked" || name === "value")
      Reflect.set(node, name, value ?? null);
    else if (value === undefined || value === null || value === false)
      node.removeAttribute(name);
    else
      node.setAttribute(
        name,
        value === true ? (name.startsWith("aria") ? "true" : "") : value,
      );
  }
  node.props = props;
}

/**
 * @param {HTMLElement} node
 * @param {Props["style"]} before
 * @param {Props["style"]} after
 */
function setStyle(node, before = {}, after = {}) {
  for (const part in { ...before, ...after }) {
    if (after[part] !== before[part])
      node.style.setProperty(part, String(after[part] ?? ""));
  }
}
