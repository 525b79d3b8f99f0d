// Renders the fields for a configuration item, and converts between those fields and the item.
import { choice, field, options, pretty, quiet } from "../components.js";
import { storedSpelling, tryParse, typeOf } from "../json.js";
import { valueField } from "../value-field.js";
import { FILE, itemType } from "./items.js";

/** @type {Strings} */
const TYPES = {
  string: "String",
  number: "Number",
  boolean: "Boolean",
  object: "Object",
  array: "Array",
  file: "File",
};

// The props of the input for a new item's key.
export const keyProps = {
  autofocus: true,
  required: true,
  pattern: "\\S(.*\\S)?",
  title: "A key can’t start or end with a space",
};

/**
 * The fields for a new item. Until the user picks a type, it follows the value.
 *
 * @type {ItemForm}
 */
export const NEW_ITEM = {
  value: "",
  encoding: "utf8",
  secret: false,
  type: undefined,
};

/**
 * Returns the fields that an item's editor starts with. A secret's value starts out empty.
 *
 * @param {Item} item
 * @returns {ItemForm}
 */
export function formOf(item) {
  const type = itemType(item);
  if (item.secret) return { ...NEW_ITEM, type, secret: true };
  const value =
    typeof item.value === "string" ? item.value : pretty(item.value);
  return {
    value,
    type,
    secret: false,
    encoding: item.encoding === "base64" ? "base64" : "utf8",
  };
}

/**
 * Reads a new value the way `quorate config set` does. It's JSON if it parses, except for a number
 * that would come back with different digits, such as the version 1.10. A secret is always text,
 * because a password may consist entirely of digits.
 *
 * @param {ItemForm} form
 */
function guess({ value: text, secret }) {
  const value = secret ? text : (tryParse(text).value ?? text);
  return typeOf(value) === "number" && storedSpelling(text.trim()) !== text
    ? text
    : value;
}

/**
 * Returns the item that a form describes, or else the problem with it.
 *
 * @param {ItemForm} form
 * @returns {{ type: string, item?: Item, problem?: string }}
 */
export function itemOf(form) {
  const { value: text, encoding, secret } = form;
  const type =
    encoding === "base64" ? "file" : (form.type ?? typeOf(guess(form)));
  if (secret && !text)
    return { type, problem: "Enter a value for this secret." };
  if (type === "file")
    return {
      type,
      item: { value: text, encoding, secret, content_type: FILE },
    };
  if (type === "string") {
    const value = form.type ? text : guess(form);
    return {
      type,
      item: { value, encoding, secret, content_type: "text/plain" },
    };
  }
  const { value, problem } = tryParse(text);
  if (problem) return { type, problem };
  if (typeOf(value) !== type)
    return {
      type,
      problem: `This isn’t a JSON ${type}. Fix the value or choose another type.`,
    };
  return {
    type,
    item: { value, encoding: "json", secret, content_type: "application/json" },
  };
}

/**
 * Renders an item's value, type, and secret mark. `isSecret` says whether the key is already a
 * secret, which the console can't undo.
 *
 * @param {{ label: string, name: string, form: ItemForm, set: (fields: Form) => void, isSecret: boolean }} fields
 */
export function itemFields({ label, name, form, set, isSecret }) {
  const { type, item } = itemOf(form);
  return [
    valueField({
      label,
      name,
      content: form,
      set: (content, isUpload) =>
        set(isUpload ? { ...content, type: form.type ?? "file" } : content),
    }),
    type === "string" &&
      item &&
      item.value !== form.value &&
      quiet("The quotes won’t be part of the value."),
    field(
      "Type",
      "select",
      {
        value: type,
        disabled: form.encoding === "base64",
        onchange: ({ target }) => set({ type: target.value }),
      },
      options(Object.entries(TYPES)),
    ),
    choice("Store as a secret (encrypted and hidden)", {
      type: "checkbox",
      checked: form.secret,
      disabled: isSecret,
      onchange: ({ target }) => set({ secret: target.checked }),
    }),
  ];
}
