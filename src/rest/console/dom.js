// Views return plain objects; `render` makes the document match them. It
// touches only what differs, so focus, selection and scroll position survive
// every update. Strings only ever become text nodes, so stored data cannot
// become markup.

const SVG = "http://www.w3.org/2000/svg";

// Makes a node: `h('span.quiet', { title: '…' }, 'text')`. The properties are
// optional. A node with a `key` keeps its identity when it moves. `ready` is
// called once, when the node is in the document.
export function h(name, props, ...kids) {
  if (
    typeof props !== "object" ||
    props === null ||
    props.tag ||
    Array.isArray(props)
  )
    return h(name, {}, props, ...kids);
  const [tag, ...classes] = name.split(".");
  if (classes.length)
    props = {
      ...props,
      class: [...classes, props.class].filter(Boolean).join(" "),
    };
  return {
    tag,
    props,
    kids: kids
      .flat(Infinity)
      .filter((kid) => kid || kid === 0)
      .map((kid) => (kid.tag ? kid : String(kid))),
  };
}

export const field = (label, tag, props, ...kids) =>
  h("label", h("span", label), h(tag, props, ...kids));
export const link = (href, ...kids) => h("a", { href }, kids);
export const button = (text, onclick, props) =>
  h("button", { type: "button", onclick, ...props }, text);
export const risky = { class: "danger quiet" };
export const find = (selector) => document.querySelector(selector);
export const quiet = (...kids) => h("span.quiet", kids);

export function render(parent, kids) {
  const focused = document.activeElement;
  patch(parent, h("", kids).kids);
  if (focused !== document.activeElement && focused?.isConnected)
    focused.focus({ preventScroll: true });
}

function patch(parent, kids) {
  if (parent.props?.role === "rowgroup") reuse(parent, kids);
  const keyed = keep(parent, kids);
  let at = parent.firstChild;
  for (const kid of kids) {
    const key = kid.props?.key;
    const name = kid.tag ?? "#text";
    const fits =
      at &&
      at.key === undefined &&
      key === undefined &&
      at.nodeName.toLowerCase() === name;
    const node =
      (key === undefined ? fits && at : keyed?.get(key)) ||
      create(name, key, parent);
    if (node === at) at = at.nextSibling;
    else parent.insertBefore(node, at);
    if (!kid.tag) {
      if (node.data !== kid) node.data = kid;
      continue;
    }
    dress(node, kid.props);
    patch(node, kid.kids);
    if (!node.isReady) {
      node.isReady = true;
      kid.props.ready?.(node);
    }
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

// Gives the new keys to the old rows if all keys are new, as after a jump of
// the scroll bar. The browser then keeps their styles.
function reuse(parent, kids) {
  const rows = [...parent.children],
    keys = kids.map((kid) => kid.props.key);
  if (
    parent.contains(document.activeElement) ||
    rows.some((row) => keys.includes(row.key))
  )
    return;
  rows.slice(0, keys.length).forEach((row, at) => {
    row.key = keys[at];
  });
}

// The nodes with keys that remain. Removes the others first, so that the nodes
// behind them need not move.
function keep(parent, kids) {
  let keyed, wanted;
  for (let node = parent.firstChild, next; node; node = next) {
    next = node.nextSibling;
    if (node.key === undefined) continue;
    wanted ??= new Set(kids.map((kid) => kid.props?.key));
    if (wanted.has(node.key)) (keyed ??= new Map()).set(node.key, node);
    else node.remove();
  }
  return keyed;
}

function create(name, key, parent) {
  if (name === "#text") return document.createTextNode("");
  const inSvg = name === "svg" || parent.namespaceURI === SVG;
  const node = inSvg
    ? document.createElementNS(SVG, name)
    : document.createElement(name);
  node.key = key;
  return node;
}

function dress(node, props) {
  const before = node.props ?? {};
  for (const name in { ...before, ...props }) {
    const value = props[name];
    if (value === before[name] || name === "key" || name === "ready") continue;
    if (name === "style") style(node, before.style, value);
    else if (name.startsWith("on") || name === "checked" || name === "value")
      node[name] = value ?? null;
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

function style(node, before = {}, now = {}) {
  for (const part in { ...before, ...now }) {
    if (now[part] !== before[part])
      node.style.setProperty(part, now[part] ?? "");
  }
}
