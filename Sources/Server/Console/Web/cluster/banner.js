// Says in every view which member answers, and how old its data are.
/** @import { Overview } from "./pulse.js" */
import { h, part, update } from "../common/dom.js";
import { duration } from "../common/format.js";
import { notice } from "../common/widgets.js";
import { nameIn, nameOf, pulse } from "./pulse.js";

/** Links to the same address at the other members. @param {Overview} overview */
function otherConsoles(overview) {
  const links = overview.members.flatMap((member) => {
    const url = member.client_urls?.find((text) => /^https?:\/\/[^/?#@\\]+\/?$/.test(text));
    if (member.id === overview.id || !url || !member.report?.martlet) return [];
    return [" ", h("a", { href: `${url.replace(/\/$/, "")}/console/${location.hash}` }, nameOf(member))];
  });
  return links.length ? [" Other members:", ...links] : [];
}

function warning() {
  const { overview, error, time } = pulse;
  if (error && !overview) return notice("error", h("strong", {}, "No connection: "), `${error.message}.`);
  if (!overview) return null;
  const name = nameIn(overview, overview.id);
  /** @param {"error" | "warning"} kind @param {string} title @param {string} text */
  const say = (kind, title, text) => notice(kind, h("strong", {}, title), ` ${text}`, ...otherConsoles(overview));
  if (error) {
    return say(
      "error",
      error.code === -1 ? `${name} does not answer.` : `${name} refuses: ${error.message}.`,
      `What you see is from ${new Date(time).toLocaleTimeString()}, ${duration((Date.now() - time) / 1000)} ago. ` +
        "The console keeps trying.",
    );
  }
  if (overview.is_quarantined)
    return say("error", `${name} is in quarantine.`, "Its data differ, so it shows no keys.");
  if (!overview.has_leader) {
    const seconds = overview.seconds_without_leader;
    return say(
      "warning",
      `${name} has had no leader ${seconds === null ? "since it started" : `for ${duration(seconds)}`}.`,
      `Its data are from ${seconds === null ? "before that" : "then"}, revision ${overview.revision}, ` +
        "and nothing can be changed here.",
    );
  }
  if (!overview.serves_clients)
    return say("warning", `${name} is catching up.`, `It is at revision ${overview.revision}.`);
  return null;
}

export function showBanner() {
  const { overview, error } = pulse;
  const text = warning();
  update(part("#banner"), text);
  update(
    part("#status"),
    overview && [
      h("span", { class: `dot ${error ? "bad" : text || overview.alarms.length ? "warn" : "good"}` }),
      h("span", { class: "member" }, nameIn(overview, overview.id)),
      h("span", { class: "faint" }, `revision ${overview.revision}`),
    ],
  );
}
