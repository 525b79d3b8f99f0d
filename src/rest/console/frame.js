// Schedules drawing, and owns the state behind whatever is on screen.
//
// That state only lasts while every frame asks for it. Responses, table orders, and computed rows
// therefore can't outlive the page, resource, or sign-in that they belong to.

const DRAW_DELAY_MS = 100;
let drawPage = () => {};

/** @type {number} */
let drawTimer;

/** @type {Map<string, Json>} */
let previous = new Map();

/** @type {Map<string, Json>} */
let current = new Map();

/**
 * Sets the function that draws the page.
 *
 * @param {() => void} listener
 */
export const onDraw = (listener) => {
  drawPage = listener;
};

// Draws immediately, which is what we want after user input.
export function draw() {
  clearTimeout(drawTimer);
  drawTimer = undefined;
  [previous, current] = [current, new Map()];
  try {
    drawPage();
  } finally {
    for (const [name, state] of previous)
      if (!current.has(name)) state.stop?.();
    previous = new Map();
  }
}

// Draws at most ten times per second, which is enough for new data.
export const drawSoon = () => {
  drawTimer ??= setTimeout(() => requestAnimationFrame(draw), DRAW_DELAY_MS);
};

/**
 * Returns the state called `name`, creating it unless the last frame used it too. If the state has
 * a `stop` method, we call it when the state is dropped.
 *
 * @template {object} T
 *
 * @param {string} name
 * @param {() => T} create
 * @returns {T}
 */
export function onScreen(name, create) {
  if (!current.has(name)) current.set(name, previous.get(name) ?? create());
  return current.get(name);
}

/**
 * Returns all the state on screen whose name starts with `prefix`.
 *
 * @param {string} prefix
 */
export const allOnScreen = (prefix) =>
  [...current].flatMap(([name, state]) =>
    name.startsWith(prefix) ? [state] : [],
  );

/**
 * Caches the result of `compute` until one of `inputs` changes.
 *
 * @template T
 *
 * @param {string} name
 * @param {unknown[]} inputs
 * @param {() => T} compute
 * @returns {T}
 */
export function memo(name, inputs, compute) {
  /** @type {{ inputs?: unknown[], value?: T }} */
  const cached = onScreen(`memo ${name}`, () => ({}));
  const isCurrent =
    cached.inputs?.length === inputs.length &&
    inputs.every((input, index) => input === cached.inputs[index]);
  if (!isCurrent) Object.assign(cached, { inputs, value: compute() });
  return cached.value;
}

// The most recently measured sizes of the scroll pane and the list inside it.
export const pane = {
  width: innerWidth > 760 ? innerWidth - 216 : innerWidth,
  height: innerHeight,
  scrollTop: 0,
  rowsTop: 110,
};
