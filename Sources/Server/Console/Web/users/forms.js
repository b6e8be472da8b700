/** @import { Child } from "../common/dom.js" */
/** @import { Permission } from "../common/rights.js" */
import { call } from "../common/api.js";
import { parseKey, prefixEnd, toBase64 } from "../common/bytes.js";
import { Objection, field, input, openForm } from "../common/dialog.js";
import { h } from "../common/dom.js";
import { wakeAll } from "../common/repeat.js";
import { rangeOf } from "../common/rights.js";
import { keyLabel } from "../common/route.js";

/**
 * @param {string} title @param {string} action @param {Child[]} body
 * @param {string} method behind `/v3/auth/`. @param {() => object} request @param {"danger"} [style]
 */
const change = (title, action, body, method, request, style) =>
  openForm({ title, action, body, style, submit: () => call(`auth/${method}`, request()).then(wakeAll) });

/** @param {[string, string][]} options values and labels. */
const select = (options) =>
  h(
    "select",
    { required: true },
    options.map(([value, label]) => h("option", { value }, label)),
  );

function passwordFields() {
  const [first, second] = [0, 1].map(() => input({ type: "password", required: true, autocomplete: "new-password" }));
  function value() {
    if (first.value !== second.value) throw new Objection("The two passwords differ.");
    return first.value;
  }
  return { fields: [field("Password", first), field("The same again", second)], value };
}

/** @param {Permission} permission */
export function describePermission(permission) {
  const { from, to } = rangeOf(permission);
  const kind = { READ: "read", WRITE: "write" }[permission.permType ?? "READ"] ?? "read and write";
  if (from === "" && to === null) return `${kind} all keys`;
  if (to === `${from}\0`) return `${kind} the key ${keyLabel(from)}`;
  if (to === prefixEnd(from)) return `${kind} the prefix ${keyLabel(from)}`;
  return `${kind} from ${keyLabel(from)} ${to === null ? "on" : `to before ${keyLabel(to)}`}`;
}

export function addUser() {
  const [name, password] = [input({ required: true }), passwordFields()];
  return change("New user", "Add", [field("Name", name), ...password.fields], "user/add", () => ({
    name: name.value,
    password: password.value(),
  }));
}

/** @param {string} name */
export function changePassword(name) {
  const password = passwordFields();
  return change(`Password of ${name}`, "Change", password.fields, "user/changepw", () => ({
    name,
    password: password.value(),
  }));
}

/** @param {string} name */
export const deleteUser = (name) =>
  change(
    `Delete the user ${name}?`,
    "Delete",
    [h("p", {}, "Its clients are refused from then on.")],
    "user/delete",
    () => ({ name }),
    "danger",
  );

/** @param {string} user @param {string[]} roles */
export function grantRole(user, roles) {
  const role = select([["", "Choose…"], ...roles.map((name) => /** @type {[string, string]} */ ([name, name]))]);
  return change(`Give ${user} a role`, "Grant", [field("Role", role)], "user/grant", () => ({
    user,
    role: role.value,
  }));
}

/** @param {string} name @param {string} role */
export const revokeRole = (name, role) =>
  change(`Take the role ${role} from ${name}?`, "Revoke", [], "user/revoke", () => ({ name, role }), "danger");

export function addRole() {
  const name = input({ required: true });
  return change("New role", "Add", [field("Name", name)], "role/add", () => ({ name: name.value }));
}

/** @param {string} role */
export const deleteRole = (role) =>
  change(
    `Delete the role ${role}?`,
    "Delete",
    [h("p", {}, "All its users lose its permissions.")],
    "role/delete",
    () => ({ role }),
    "danger",
  );

/** @param {string} name */
export function grantPermission(name) {
  const kind = select([
    ["READ", "read"],
    ["READWRITE", "read and write"],
    ["WRITE", "write"],
  ]);
  const scope = select([
    ["prefix", "the keys with a prefix"],
    ["key", "one key"],
    ["all", "all keys"],
  ]);
  const text = input({ required: true, class: "mono" });
  scope.onchange = () => (text.disabled = scope.value === "all");
  return change(
    `Let the role ${name}`,
    "Grant",
    [field("Access", kind), field("To", scope), field("Prefix or key", text)],
    "role/grant",
    () => {
      const key = scope.value === "all" ? "" : parseKey(text.value);
      const end = scope.value === "key" ? "" : (prefixEnd(key) ?? "\0");
      return { name, perm: { permType: kind.value, key: toBase64(key || "\0"), range_end: toBase64(end) } };
    },
  );
}

/** @param {string} role @param {Permission} permission */
export const revokePermission = (role, permission) =>
  change(
    `Take a permission from ${role}?`,
    "Revoke",
    [h("p", {}, `It will no longer ${describePermission(permission)}.`)],
    "role/revoke",
    () => ({ role, key: permission.key, range_end: permission.range_end }),
    "danger",
  );
