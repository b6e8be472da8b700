/** @import { Bytes } from "../common/bytes.js" */
import { h } from "../common/dom.js";
import { keyLabel, prefixAddress } from "../common/route.js";
import { ancestorsOf } from "./levels.js";

/** A name as a heading, in which each level is a link. @param {Bytes} name @param {boolean} isPrefix */
export function breadcrumbs(name, isPrefix) {
  const path = ancestorsOf(name, isPrefix);
  const links = path
    .slice(1)
    .map((prefix, i) => h("a", { href: prefixAddress(prefix) }, keyLabel(prefix.slice(path[i].length))));
  return h("h1", { class: "key" }, links, keyLabel(name.slice(path.at(-1)?.length)));
}
