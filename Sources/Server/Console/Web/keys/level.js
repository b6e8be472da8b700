// The right side of the keys' view for a level.
/** @import { Bytes } from "../common/bytes.js" */
import { pulse } from "../cluster/pulse.js";
import { range, urlOf } from "../common/api.js";
import { h, update } from "../common/dom.js";
import { failure, isPassing } from "../common/failure.js";
import { counted } from "../common/format.js";
import { covers, rights, under, within } from "../common/rights.js";
import { session } from "../common/session.js";
import { bounds } from "../common/watch.js";
import { button, loading, state } from "../common/widgets.js";
import { breadcrumbs } from "./breadcrumbs.js";
import { deletePrefix } from "./changes.js";
import { cheap, showUsage } from "./usage.js";

function firstSteps() {
  const command = `curl ${urlOf("v3/kv/put")} -d '{"key": "Zm9v", "value": "YmFy"}'`;
  return state(
    "No keys yet",
    "“New key” makes one, and so does any client of etcd.",
    session.token === null && h("pre", { class: "value" }, command),
  );
}

export class LevelPane {
  #head = h("div", { class: "head" }, loading());
  #body = h("div", { class: "body" });
  /** @type {number | null} */
  #keys = null;
  #prefix;
  #end;

  /** @param {HTMLElement} root @param {Bytes} prefix @param {AbortSignal} end */
  constructor(root, prefix, end) {
    this.#prefix = prefix;
    this.#end = end;
    root.replaceChildren(this.#head, this.#body);
  }

  /** @param {AbortSignal} signal @returns {Promise<bigint | null>} null after a failure. */
  async refresh(signal) {
    const [prefix, all] = [this.#prefix, under(this.#prefix)];
    const title = prefix ? breadcrumbs(prefix, true) : h("h1", {}, "All keys");
    try {
      const parts = within(rights().readable, all);
      const answers = [];
      // Where nothing may be read, the member says so.
      for (const part of parts.length ? parts : [all])
        answers.push(await range({ ...bounds(part), count_only: true }, signal));
      const keys = answers.reduce((sum, answer) => sum + Number(answer.count ?? 0), 0);
      const isWhole = covers(rights().readable, all);
      const canDelete = prefix !== "" && keys > 0 && isWhole && covers(rights().writable, all);
      update(
        this.#head,
        h(
          "div",
          { class: "heading" },
          title,
          canDelete && button("Delete all…", () => deletePrefix(prefix), { "aria-keyshortcuts": "d" }),
        ),
        h("p", { class: "faint" }, counted(keys, "key"), !isWhole && " that you may read"),
      );
      if (this.#keys === null || (this.#keys === 0) !== (keys === 0)) this.#renderBody(keys);
      this.#keys = keys;
      return BigInt(answers[0].header.revision);
    } catch (error) {
      signal.throwIfAborted();
      if (isPassing(error) && this.#keys !== null) return null;
      this.#keys = null;
      update(this.#head, title);
      this.#body.replaceChildren(failure(error, "None of your roles may read keys here."));
      return null;
    }
  }

  /** @param {number} keys */
  #renderBody(keys) {
    const part = h(
      "div",
      {},
      keys === 0 && (this.#prefix || !covers(rights().readable, under("")) ? state("No keys here") : firstSteps()),
    );
    this.#body.replaceChildren(part);
    const average = (pulse.overview?.size_in_use ?? 0) / (pulse.overview?.keys || 1);
    if (keys > 0) showUsage(part, this.#prefix, keys, keys <= cheap.keys && keys * average <= cheap.bytes, this.#end);
  }
}
