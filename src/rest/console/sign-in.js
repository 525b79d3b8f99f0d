// Renders the sign-in form, and takes the user to a namespace that they can use.
import {
  act,
  actionButton,
  auth,
  callApi,
  closeDialog,
  errorAlert,
  href,
  inputField,
  modal,
  navigate,
  openDialog,
  page,
  showError,
  showToast,
  signIn,
} from "./app.js";
import { button, h } from "./components.js";
import { discardDrafts, drafts, hasDrafts } from "./drafts.js";

/** @type {Form} */
const form = {};

/** @param {Event} event */
function submit(event) {
  event.preventDefault();
  const work = async () => {
    form.error = undefined;
    await signIn(form.user ?? "", form.secret);
    form.secret = "";
    if (drafts.owner !== auth.identity) {
      const hadWork = hasDrafts() || modal?.holdsWork;
      discardDrafts();
      closeDialog();
      if (hadWork)
        showToast(
          "Changes that weren’t saved before you signed in have been discarded.",
          { isWarning: true },
        );
    }
    await callApi("GET", "v1/me").then(enterNamespace, showError);
  };
  act(work, (error) => {
    form.error = error;
  });
}

/**
 * Opens one of the token's namespaces, or the Keys view if it has none.
 *
 * @param {Api["Me"]} me
 */
async function enterNamespace({ namespaces, scopes }) {
  if (!namespaces) return;
  // The `cluster:admin` scope alone doesn't prove that this is an admin, because it can be limited
  // to a single namespace.
  const isAdmin =
    scopes.includes("cluster:admin") &&
    (await callApi("GET", "v1/namespaces?limit=1").catch(() => false));
  const isLinked = /^#\/[^/?]/.test(location.hash);
  if (isLinked && (isAdmin || namespaces.includes(page.ns))) return;
  /** @param {string} name */
  const open = (name) => navigate(href(page.view, [], {}, name));
  if (namespaces.length > 1)
    openDialog({
      show: () =>
        h(
          "div.question",
          h("h2", "Choose a namespace"),
          namespaces.map((name) => button(name, () => open(name))),
        ),
    });
  else if (namespaces.length) open(namespaces[0]);
  else if (!isAdmin && page.view !== "keys") navigate(href("keys"));
}

export const signInForm = () =>
  h(
    "form.question",
    { onsubmit: submit },
    h("h2", "Sign in"),
    auth.identity && h("p.warn", "Your sign-in has expired or was revoked."),
    h(
      "p",
      "Enter your username and password. To sign in with a service token or access token, leave the username blank.",
    ),
    inputField("Username", form, "user", {
      autocomplete: "username",
      autofocus: true,
    }),
    inputField(form.user ? "Password" : "Password or token", form, "secret", {
      type: "password",
      autocomplete: "current-password",
      required: true,
    }),
    errorAlert(form.error),
    h("footer", actionButton("Sign in", undefined, { class: "primary" })),
  );
