/** @import { Permission } from "../common/rights.js" */
import { CallError, call, mapFew } from "../common/api.js";
import { input } from "../common/dialog.js";
import { h, update } from "../common/dom.js";
import { failure, isPassing } from "../common/failure.js";
import { repeat, sleep } from "../common/repeat.js";
import { session } from "../common/session.js";
import { button, loading, notice, pager, panel, prose, state, table } from "../common/widgets.js";
import * as forms from "./forms.js";

/** @typedef {{ isEnabled: boolean, isRoot: boolean, users: string[], roles: string[] }} Names */

const pageSize = 50;

/**
 * Users other than root see only themselves and their roles.
 * @param {any} status @param {AbortSignal} signal @returns {Promise<Names>}
 */
async function fetchNames(status, signal) {
  const common = { isEnabled: !!status.enabled };
  const name = common.isEnabled ? session.user : null;
  /** @type {string[]} */
  const own = name === null ? [] : ((await call("auth/user/get", { name }, signal)).roles ?? []);
  if (name !== null && !own.includes("root")) return { ...common, isRoot: false, users: [name], roles: own };
  const [{ users = [] }, { roles = [] }] = await Promise.all(
    ["user", "role"].map((kind) => call(`auth/${kind}/list`, {}, signal)),
  );
  return { ...common, isRoot: true, users, roles };
}

/** @param {string} text @param {(() => unknown) | false} remove */
const chip = (text, remove) =>
  h("span", { class: "chip" }, h("bdi", {}, text), remove && button("×", remove, { "aria-label": `Revoke ${text}` }));

/** @param {Names} names @param {string} name @param {string[]} roles */
function userRow({ isRoot, roles: known }, name, roles) {
  const others = [...new Set([...known, "root"])].filter((role) => !roles.includes(role));
  return [
    h("bdi", {}, name),
    roles.length ? roles.map((role) => chip(role, isRoot && (() => forms.revokeRole(name, role)))) : "no role",
    isRoot && [
      button("Grant role", () => forms.grantRole(name, others), { disabled: others.length === 0 }),
      button("Password", () => forms.changePassword(name)),
      button("Delete", () => forms.deleteUser(name)),
    ],
  ];
}

/** @param {Names} names @param {string} role @param {Permission[]} permissions */
function roleRow({ isRoot }, role, permissions) {
  const chips = permissions.map((permission) =>
    chip(forms.describePermission(permission), isRoot && (() => forms.revokePermission(role, permission))),
  );
  return [
    h("bdi", {}, role),
    role === "root" ? "everything" : chips.length ? chips : "nothing",
    isRoot && [
      role !== "root" && button("Grant keys", () => forms.grantPermission(role)),
      button("Delete", () => forms.deleteRole(role)),
    ],
  ];
}

/** @type {import("../common/route.js").View} */
export function usersView(root, end) {
  const first = { users: 0, roles: 0 };
  /** What the page shows; it is read again only when this changes. */
  let shown = "";
  const filter = input({
    type: "search",
    placeholder: "Filter by name",
    "aria-label": "Filter by name",
    "aria-keyshortcuts": "/",
    oninput: () => wake(),
  });
  const content = h("div", { class: "stack" }, loading());
  root.append(h("div", { class: "toolbar" }, filter), content);

  /**
   * @param {"users" | "roles"} kind
   * @param {string[]} all @param {string[]} heads @param {(name: string) => Promise<any[]>} row
   */
  async function page(kind, all, heads, row) {
    const found = all.filter((name) => name.toLowerCase().includes(filter.value.toLowerCase()));
    if (first[kind] >= found.length) first[kind] = 0;
    const rows = await mapFew(found.slice(first[kind], first[kind] + pageSize), row);
    return [
      rows.length ? table([...heads, ">"], rows) : state(all.length ? `No ${kind} with this name` : `No ${kind}`),
      pager(first[kind], pageSize, found.length, (to) => {
        first[kind] = to;
        wake();
      }),
    ];
  }
  /** @param {AbortSignal} signal */
  async function refresh(signal) {
    const status = await call("auth/status", {}, signal);
    const wanted = JSON.stringify([status.enabled, status.authRevision, filter.value, first]);
    if (wanted === shown) return;
    const names = await fetchNames(status, signal);
    const users = await page("users", names.users, ["User", "Roles"], async (name) =>
      userRow(names, name, (await call("auth/user/get", { name }, signal)).roles ?? []),
    );
    // A user may have the role root though nobody has made it.
    const roles = await page("roles", names.roles, ["Role", "May"], async (role) =>
      roleRow(names, role, role === "root" ? [] : ((await call("auth/role/get", { role }, signal)).perm ?? [])),
    );
    update(
      content,
      h(
        "div",
        {},
        !names.isEnabled &&
          notice(
            "note",
            h("strong", {}, "Authentication is off:"),
            ...prose(
              " whoever reaches a member may do everything. Add the user `root` with the role " +
                "`root`, then run `martletctl auth enable`.",
            ),
          ),
        !names.isRoot && notice("note", ...prose("Without the role `root` you see only yourself and your roles.")),
      ),
      panel("Users", names.isRoot && button("New user", forms.addUser, { "aria-keyshortcuts": "n" }), users),
      panel("Roles", names.isRoot && button("New role", forms.addRole), roles),
    );
    shown = wanted;
  }
  const wake = repeat(async (signal) => {
    try {
      await refresh(signal);
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof CallError)) throw error;
      if (!isPassing(error) || shown === "") {
        shown = "";
        update(content, failure(error, "It needs the role `root`."));
      }
    }
    await sleep(5000, signal);
  }, end);
  return () => {};
}
