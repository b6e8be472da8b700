/** @import { Child } from "./dom.js" */
import { CallError } from "./api.js";
import { h, update } from "./dom.js";
import { button, notice } from "./widgets.js";

/** What the user has to correct or confirm before the form is sent again. */
export class Objection extends Error {}

/** @param {unknown} error */
function explain(error) {
  if (!(error instanceof CallError)) return error instanceof Error ? error.message : String(error);
  if (error.needsLogin) return "The log-in has ended. Nothing was changed: log in, and try again.";
  if (error.isForbidden) return "Your roles do not allow this. Nothing was changed.";
  if (error.hasNoLeader) return "The member has no leader. Nothing was changed: try again when a majority runs.";
  if (error.isUncertain) return `No result (${error.message}). The change may have been made or not.`;
  return `The member refuses: ${error.message}.`;
}

/** @param {string} label @param {HTMLElement} input @param {Child} hint */
export const field = (label, input, hint = null) =>
  h("div", { class: "field" }, h("label", {}, h("span", {}, label), input), hint && h("small", {}, hint));

/** @param {import("./dom.js").Properties} properties */
export const input = (properties = {}) =>
  h("input", { spellcheck: "false", autocapitalize: "off", autocomplete: "off", ...properties });

/**
 * A form above the page. It stays until it is cancelled or `submit` succeeds, and shows what that throws.
 * @param {object} form
 * @param {string} form.title
 * @param {Child[]} form.body
 * @param {string} form.action
 * @param {(button: HTMLButtonElement) => Promise<unknown>} form.submit
 * @param {"wide" | "danger" | "wide danger"} [form.style]
 * @param {string} [form.cancel]
 * @param {() => boolean} [form.isDirty] whether closing it would lose the user's work.
 * @param {(error: unknown) => string} [form.describe]
 * @returns {Promise<boolean>} whether it was submitted.
 */
export function openForm({ title, body, action, submit, style, cancel = "Cancel", isDirty, describe = explain }) {
  const message = h("div", { role: "alert" });
  const isDanger = style?.includes("danger") ?? false;
  const go = h("button", { class: isDanger ? "danger" : "primary" }, action);
  const leave = button(cancel, () => dialog.close(), { autofocus: isDanger });
  const form = h("form", {}, h("h2", {}, title), body, message, h("div", { class: "actions" }, leave, go));
  const dialog = h("dialog", { class: style, "aria-label": title }, form);
  let isBusy = false;
  form.onsubmit = async (event) => {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    go.ariaBusy = "true";
    update(message);
    try {
      await submit(go);
      dialog.close("done");
    } catch (error) {
      update(message, error instanceof Objection ? notice("warning", error.message) : notice("error", describe(error)));
    }
    isBusy = false;
    go.ariaBusy = null;
  };
  // A double click or a held key must not confirm an objection that nobody has read.
  go.onclick = (event) => event.detail < 2;
  form.onkeydown = (event) => {
    const isShortcut = event.key === "Enter" && (event.ctrlKey || event.metaKey);
    if (isShortcut || (event.key === "Enter" && event.repeat && !(event.target instanceof HTMLTextAreaElement))) {
      event.preventDefault();
    }
    if (isShortcut && !event.repeat) form.requestSubmit();
    if (event.key !== "Escape" || !isDirty?.()) return;
    event.preventDefault();
    update(message, notice("note", `Your changes are not saved. “${cancel}” discards them.`));
  };
  const closed = new AbortController();
  addEventListener("beforeunload", (event) => isDirty?.() && event.preventDefault(), { signal: closed.signal });
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => {
      closed.abort();
      dialog.remove();
      resolve(dialog.returnValue === "done");
    };
  });
}
