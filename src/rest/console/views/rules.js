// The rules of flags in words.

/**
 * Whether an item is a flag in the format of flagd.
 * @param {Item} item
 */
export const isFlagDefinition = (item) =>
  item?.value?.variants instanceof Object &&
  !Array.isArray(item.value.variants) &&
  ["ENABLED", "DISABLED"].includes(item.value.state);

/** @param {Item} item */
export const isFlag = (item) =>
  typeof item.value === "boolean" || isFlagDefinition(item);

/**
 * A plain boolean appears as a flag with two variants.
 * @param {Item} item
 * @returns {Flag}
 */
export function definitionOf({ value }) {
  if (typeof value !== "boolean") return value;
  return {
    state: "ENABLED",
    variants: { on: true, off: false },
    defaultVariant: value ? "on" : "off",
  };
}

/** @param {Flag} flag */
export const hasRule = ({ targeting }) =>
  targeting && Object.keys(targeting).length > 0;

/**
 * @param {string[]} all
 * @param {string} word
 */
const list = (all, word) =>
  all.length < 2
    ? all.join("")
    : `${all.slice(0, -1).join(", ")} ${word} ${all.at(-1)}`;

/** @type {Strings} */
const comparisons = {
  ends_with: "ends with",
  starts_with: "begins with",
  "==": "is",
  "===": "is",
  "!=": "is not",
  "!==": "is not",
  ">": "is over",
  "<": "is under",
  ">=": "is at least",
  "<=": "is at most",
  sem_ver: "is version",
};

/**
 * A JsonLogic rule as a sentence, for the common kinds of rule.
 * @param {Json} rule
 * @returns {string}
 */
function condition(rule) {
  if (rule === true) return "always";
  const [[kind, of] = []] = Object.entries(rule ?? {});
  const [left, ...rest] = [of].flat();
  const what = left?.var;
  if (kind === "and" || kind === "or") return list(of.map(condition), kind);
  if (kind === "!") return `not (${condition(left)})`;
  if (kind === "in" && what && Array.isArray(rest[0]))
    return `${what} is ${list(rest[0], "or")}`;
  const isPlain =
    what && comparisons[kind] && rest.every((part) => typeof part !== "object");
  return isPlain
    ? `${what} ${comparisons[kind]} ${rest.join(" ")}`
    : "a rule holds";
}

/**
 * @param {Json} rule
 * @returns {string}
 */
function result(rule) {
  if (rule === null || typeof rule !== "object") return String(rule);
  if (rule.fractional)
    return list(
      rule.fractional
        .filter(Array.isArray)
        .map(
          (/** @type {[string, number]} */ [variant, share]) =>
            `${variant} for ${share} %`,
        ),
      "and",
    );
  if (!rule.if) return "a variant by a rule";
  const [test, then, ...rest] = rule.if;
  return `${result(then)} if ${condition(test)}${rest.length ? `; otherwise ${result(rest.length > 1 ? { if: rest } : rest[0])}` : ""}`;
}

/** @param {Flag} flag */
export function sentence(flag) {
  if (flag.state === "DISABLED") return "the program’s own default";
  if (!hasRule(flag))
    return `${flag.defaultVariant ?? "the program’s own default"} for everyone`;
  // A client of etcd can write invalid rules to a draft.
  try {
    return result(flag.targeting);
  } catch {
    return "by a rule";
  }
}

/** @param {Flag} flag */
export function reach(flag) {
  if (flag.state === "DISABLED") return "disabled";
  return hasRule(flag)
    ? "some"
    : flag.variants[flag.defaultVariant] === false
      ? "no one"
      : "everyone";
}
