// The rules of flags in words.

export const isFlag = (item) =>
  item?.value?.variants && item.value.defaultVariant !== undefined;
export const hasRule = ({ targeting }) =>
  targeting && Object.keys(targeting).length > 0;

const list = (all, word) =>
  all.length < 2
    ? all.join("")
    : `${all.slice(0, -1).join(", ")} ${word} ${all.at(-1)}`;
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

// A JsonLogic rule as a sentence, for the common kinds of rule.
function condition(rule) {
  if (rule === true) return "always";
  const [[kind, of] = []] = Object.entries(rule ?? {}),
    [left, ...rest] = [of].flat(),
    what = left?.var;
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

function result(rule) {
  if (rule === null || typeof rule !== "object") return String(rule);
  if (rule.fractional)
    return list(
      rule.fractional
        .filter(Array.isArray)
        .map(([variant, share]) => `${variant} for ${share} %`),
      "and",
    );
  if (!rule.if) return "a variant by a rule";
  const [test, then, ...rest] = rule.if;
  return `${result(then)} if ${condition(test)}${rest.length ? `; otherwise ${result(rest.length > 1 ? { if: rest } : rest[0])}` : ""}`;
}

export function sentence(flag) {
  if (flag.state === "DISABLED") return "the program’s own default";
  if (!hasRule(flag)) return `${flag.defaultVariant} for everyone`;
  // A draft can have invalid rules.
  try {
    return result(flag.targeting);
  } catch {
    return "by a rule";
  }
}

export function reach(flag) {
  if (flag.state === "DISABLED") return "disabled";
  return hasRule(flag)
    ? "some"
    : flag.variants[flag.defaultVariant] === false
      ? "no one"
      : "everyone";
}
