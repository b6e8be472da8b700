// The right side of the keys' view for one key.
/** @import { Bytes } from "../common/bytes.js" */
/** @import { Format, Value } from "../values/value.js" */
/** @import { Version } from "./store.js" */
import { toArray } from "../common/bytes.js";
import { h, update } from "../common/dom.js";
import { failure, isPassing } from "../common/failure.js";
import { leaseName, size } from "../common/format.js";
import { covers, only, rights } from "../common/rights.js";
import { keyAddress } from "../common/route.js";
import { badge, button, choice, facts, loading, notice, state } from "../common/widgets.js";
import { analyze, valueView } from "../values/value.js";
import { breadcrumbs } from "./breadcrumbs.js";
import { deleteKey } from "./changes.js";
import { edit } from "./editor.js";
import { History } from "./history.js";
import { read } from "./store.js";

/** Characters; laying out more takes the browser a noticeable time. */
const shownAtFirst = 200_000;

/** @param {Version} version */
function download({ key, value }) {
  const href = URL.createObjectURL(new Blob([toArray(value)], { type: "application/octet-stream" }));
  h("a", {
    href,
    download:
      key
        .replace(/[^\w.-]+/g, "_")
        .replace(/^[_.]+/, "")
        .slice(-100) || "value",
  }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}

export class KeyPane {
  #head = h("div", { class: "head" }, loading());
  #body = h("div", { class: "body" });
  /** @type {{ version: Version | null, value: Value | null } | null} */
  #known = null;
  /** @type {Format | null} */
  #format = null;
  #shows = { hidden: false, rest: false };
  #key;
  #history;

  /** @param {HTMLElement} root @param {Bytes} key @param {string} tab @param {AbortSignal} end */
  constructor(root, key, tab, end) {
    this.#key = key;
    this.#history = tab === "history" ? new History(key, end) : null;
    root.replaceChildren(this.#head, this.#body);
  }

  /** @param {AbortSignal} signal @returns {Promise<bigint | null>} null after a failure. */
  async refresh(signal) {
    try {
      // The value may be large, and most changes are those of other keys.
      let { version, revision } = await read(this.#key, { keys_only: this.#known !== null }, signal);
      const hasChanged = this.#known === null || this.#known.version?.modified !== version?.modified;
      if (hasChanged && this.#known && version) ({ version, revision } = await read(this.#key, {}, signal));
      if (hasChanged) {
        this.#known = { version, value: version && analyze(version.value) };
        this.#renderBody();
        this.#history?.show(version, revision);
      }
      this.#renderHead();
      return revision;
    } catch (error) {
      signal.throwIfAborted();
      if (isPassing(error) && this.#known) return null;
      this.#known = null;
      update(this.#head, breadcrumbs(this.#key, false));
      this.#body.replaceChildren(failure(error, "None of your roles may read this key."));
      return null;
    }
  }

  #renderHead() {
    const { version = null, value = null } = this.#known ?? {};
    const guard = covers(rights().writable, only(this.#key))
      ? {}
      : { disabled: true, title: "You may only read this key" };
    const address = keyAddress(this.#key);
    /** @param {string} label @param {string} href @param {boolean} isCurrent */
    const tab = (label, href, isCurrent) =>
      h("a", { href, "aria-current": isCurrent && "page", "aria-keyshortcuts": !isCurrent && "h" }, label);
    update(
      this.#head,
      h(
        "div",
        { class: "heading" },
        breadcrumbs(this.#key, false),
        h(
          "div",
          { class: "actions" },
          version
            ? [
                button("Edit", () => edit(version, this.#key), { "aria-keyshortcuts": "e", ...guard }),
                button("Delete", () => deleteKey(version), { "aria-keyshortcuts": "d", ...guard }),
              ]
            : button("Create", () => edit(null, this.#key), guard),
        ),
      ),
      h(
        "div",
        {},
        value?.kind && badge(value.kind.slice(0, 300), "kind"),
        version &&
          facts([
            ["Version", String(version.version)],
            ["Changed at revision", String(version.modified)],
            ["Created at", String(version.created)],
            ["Size", size(version.value.length)],
            [
              "Lease",
              version.lease
                ? h("a", { href: `#/leases/${leaseName(version.lease)}` }, leaseName(version.lease))
                : "none",
            ],
          ]),
      ),
      h(
        "div",
        { class: "tabs" },
        tab("Value", address, !this.#history),
        tab("History", `${address}?history`, !!this.#history),
      ),
    );
  }

  #renderBody() {
    const { version, value } = this.#known ?? {};
    if (this.#history)
      return this.#body.contains(this.#history.element) || this.#body.replaceChildren(this.#history.element);
    if (!version || !value) {
      const link = h("a", { href: `${keyAddress(this.#key)}?history` }, "its history");
      return update(
        this.#body,
        state("This key does not exist", "If it was deleted, ", link, " may still have the value."),
      );
    }
    const format = this.#format && value.formats.includes(this.#format) ? this.#format : value.formats[0];
    const text = value.render(format, this.#shows.hidden);
    const isCut = text.length > shownAtFirst && !this.#shows.rest;
    /** @param {() => unknown} change */
    const changing = (change) => () => {
      change();
      this.#renderBody();
    };
    return update(
      this.#body,
      h(
        "div",
        { class: "heading" },
        choice("Format", value.formats, format, (name) => changing(() => (this.#format = name))()),
        h(
          "div",
          { class: "actions" },
          format === "Kubernetes" &&
            value.hidden.length > 0 &&
            button(
              `${this.#shows.hidden ? "Hide" : "Show"} ${value.hidden.join(" and ")}`,
              changing(() => (this.#shows.hidden = !this.#shows.hidden)),
            ),
          button("Download", () => download(version)),
        ),
      ),
      version.value.startsWith("k8s:enc:") &&
        notice("note", "Kubernetes has encrypted this object; only its API server can read it."),
      text === "" ? state("The value is empty") : valueView(isCut ? text.slice(0, shownAtFirst) : text, format),
      isCut &&
        h(
          "div",
          {},
          button(
            "Show the rest",
            changing(() => (this.#shows.rest = true)),
          ),
        ),
    );
  }
}
