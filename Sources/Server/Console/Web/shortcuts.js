import { field, openForm } from "./common/dialog.js";
import { h } from "./common/dom.js";
import { table } from "./common/widgets.js";

const help = [
  ["1 2 3 4 5", "Cluster, keys, leases, users, tenants"],
  ["/", "Search or filter"],
  ["↑ ↓ ← → ⏎", "Move in the tree, close and open a level, show a key"],
  ["n e d h", "New key, edit, delete, history"],
  ["Ctrl ⏎", "Send a form"],
  ["?", "This list"],
];

/** @param {string} theme */
function setTheme(theme) {
  document.documentElement.dataset.theme = theme;
  localStorage.setItem("martlet.theme", theme);
}

export function showShortcuts() {
  const current = document.documentElement.dataset.theme;
  const theme = h(
    "select",
    {},
    ["system", "light", "dark"].map((name) => h("option", { selected: name === current }, name)),
  );
  const rows = help.map(([keys, action]) => [keys.split(" ").map((key) => h("kbd", {}, key)), action]);
  return openForm({
    title: "Keyboard and theme",
    body: [table(["Keys", "Action"], rows), field("Theme", theme)],
    action: "Done",
    submit: async () => setTheme(theme.value),
  });
}

/** An element of a view takes a key by `aria-keyshortcuts`. @param {string[]} views */
export function installShortcuts(views) {
  try {
    document.documentElement.dataset.theme = localStorage.getItem("martlet.theme") ?? "system";
  } catch {
    // A browser that keeps nothing follows the system.
  }
  addEventListener("keydown", (event) => {
    const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
    if (isTyping || event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog")) return;
    const target = document.querySelector(`main [aria-keyshortcuts="${CSS.escape(event.key)}"]`);
    if (target instanceof HTMLInputElement) target.select();
    else if (target instanceof HTMLElement) target.click();
    else if (/^[1-9]$/.test(event.key) && Number(event.key) <= views.length)
      location.hash = `#/${views[Number(event.key) - 1]}`;
    else if (event.key === "?") void showShortcuts();
    else return;
    event.preventDefault();
  });
}
