/** @import { Route } from "../common/route.js" */
import { h } from "../common/dom.js";
import { refreshRights, rights } from "../common/rights.js";
import { session } from "../common/session.js";
import { button } from "../common/widgets.js";
import { Browser } from "./browser.js";
import { edit } from "./editor.js";
import { KeyPane } from "./key.js";
import { LevelPane } from "./level.js";
import { ancestorsOf } from "./levels.js";
import { follow } from "./live.js";

/** @type {import("../common/route.js").View} */
export function keysView(root, end) {
  const [side, detail] = [h("div", { class: "side" }), h("div", { class: "detail" })];
  root.append(side, detail);
  /** @type {{ route: Route, pane: KeyPane | LevelPane, end: AbortController } | null} */
  let shown = null;
  let hasFailed = false;
  const wake = follow(async (signal) => {
    if (session.needsLogin && hasFailed) return null;
    await refreshRights(hasFailed ? 5000 : 30_000);
    const [listed, read] = await Promise.all([browser.refresh(signal), shown?.pane.refresh(signal) ?? null]);
    hasFailed = listed === null;
    return listed !== null && read !== null && read < listed ? read : listed;
  }, end);
  function create() {
    const { subject = "", isPrefix = true } = shown?.route ?? {};
    const level = isPrefix ? subject : (ancestorsOf(subject, false).at(-1) ?? "");
    return edit(null, level || (rights().writable[0]?.from ?? ""));
  }
  const browser = new Browser(side, button("New key", create, { "aria-keyshortcuts": "n" }), wake, end);
  end.addEventListener("abort", () => shown?.end.abort());
  return (route) => {
    shown?.end.abort();
    const left = new AbortController();
    const pane = route.isPrefix
      ? new LevelPane(detail, route.subject, left.signal)
      : new KeyPane(detail, route.subject, route.tab, left.signal);
    shown = { route, pane, end: left };
    hasFailed = false;
    // A narrow window has room for one side.
    root.classList.toggle("has-subject", route.subject !== "");
    browser.go(route);
    wake();
  };
}
