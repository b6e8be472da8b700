// The largest prefixes, as in `martletctl du`. The member reads every value for it, so it is not repeated by itself.
/** @import { Bytes } from "../common/bytes.js" */
import { inspect } from "../common/api.js";
import { fromBase64, percentEncode, prefixEnd } from "../common/bytes.js";
import { h, update } from "../common/dom.js";
import { failure } from "../common/failure.js";
import { count, counted, size } from "../common/format.js";
import { refreshRights, rights, under, within } from "../common/rights.js";
import { keyLabel, keyLink } from "../common/route.js";
import { bar, button, loading, panel, state, table } from "../common/widgets.js";

/** @typedef {{ name: string, is_prefix: boolean, keys: number, bytes: number }} Part */

const rowLimit = 8;
/** More keys, or a larger database, are read only on request. */
export const cheap = { keys: 20_000, bytes: 256 << 20 };

/** @param {Bytes} prefix @param {number} depth @param {AbortSignal} signal @returns {Promise<Part[]>} */
async function partsOf(prefix, depth, signal) {
  const query = `usage?prefix=${percentEncode(prefix)}&depth=${depth}&limit=${rowLimit}`;
  const usage = await inspect(query, signal, 600_000);
  // One level that holds everything says nothing.
  return usage.part_count === 1 && usage.parts[0].is_prefix && depth < 3
    ? partsOf(prefix, depth + 1, signal)
    : usage.parts;
}

/** @param {Part[]} parts */
function usageTable(parts) {
  if (parts.length === 0) return state("No keys", "There are none that you may read.");
  return table(
    ["Prefix or key", ">Keys", ">Size", ""],
    parts.map(({ name, is_prefix, keys, bytes }) => {
      const text = fromBase64(name);
      // The member cuts very long names.
      const label =
        is_prefix && !text.endsWith("/") ? h("span", { class: "key" }, keyLabel(text)) : keyLink(text, is_prefix);
      return [label, count(keys), size(bytes), bar(bytes / parts[0].bytes)];
    }),
  );
}

/**
 * @param {HTMLElement} root @param {Bytes} prefix
 * @param {number} keys about how many there are. @param {boolean} isCheap @param {AbortSignal} signal
 */
export function showUsage(root, prefix, keys, isCheap, signal) {
  /** @param {Node | null} aside @param {Node} body */
  const show = (aside, body) => signal.aborted || update(root, panel("Largest prefixes", aside, body));
  async function measure() {
    show(null, loading());
    const again = button("Measure again", measure);
    try {
      await refreshRights(30_000);
      /** @type {Part[]} */
      const parts = [];
      for (const { from, to } of within(rights().readable, under(prefix))) {
        if (to === prefixEnd(from)) parts.push(...(await partsOf(from, 1, signal)));
      }
      const time = h("span", {}, `${new Date().toLocaleTimeString()} `, again);
      show(time, usageTable(parts.sort((a, b) => b.bytes - a.bytes).slice(0, rowLimit)));
    } catch (error) {
      show(again, failure(error, "It needs the right to read the prefix."));
    }
  }
  if (isCheap) void measure();
  else show(null, state(`The member reads ${counted(keys, "key")} for this`, button("Measure", measure)));
}
