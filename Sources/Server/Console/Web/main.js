/** @import { Route, View } from "./common/route.js" */
import { showBanner } from "./cluster/banner.js";
import { pulse, startPulse } from "./cluster/pulse.js";
import { clusterView } from "./cluster/view.js";
import { h, part, update } from "./common/dom.js";
import { logIn, logOut } from "./common/login.js";
import { wakeAll } from "./common/repeat.js";
import { parseRoute } from "./common/route.js";
import { session } from "./common/session.js";
import { button } from "./common/widgets.js";
import { keysView } from "./keys/view.js";
import { leasesView } from "./leases/view.js";
import { installShortcuts, showShortcuts } from "./shortcuts.js";
import { tenantsView } from "./tenants/view.js";
import { usersView } from "./users/view.js";

/** @type {{ name: string, title: string, view: View }[]} */
const views = [
  { name: "cluster", title: "Cluster", view: clusterView },
  { name: "keys", title: "Keys", view: keysView },
  { name: "leases", title: "Leases", view: leasesView },
  { name: "users", title: "Users", view: usersView },
  { name: "tenants", title: "Tenants", view: tenantsView },
];

/** @type {{ name: string, user: string | null, end: AbortController, show: (route: Route) => void } | null} */
let shown = null;

function navigate() {
  const route = parseRoute(location.hash);
  const { name, title, view } = views.find((entry) => entry.name === route.view) ?? views[0];
  if (shown?.name !== name || shown.user !== session.user) {
    shown?.end.abort();
    const [root, end] = [h("div", { class: `view ${name}` }), new AbortController()];
    part("main").replaceChildren(root);
    shown = { name, user: session.user, end, show: view(root, end.signal) };
  }
  shown.show(route);
  document.title = `${title} · Martlet`;
  update(
    part("nav"),
    views.map((entry) =>
      h("a", { href: `#/${entry.name}`, "aria-current": entry.name === name && "page" }, entry.title),
    ),
  );
}

function showAccount() {
  update(
    part("#account"),
    session.token !== null && [h("span", { class: "user" }, session.user), button("Log out", logOut)],
    session.needsLogin && button("Log in", logIn, { class: "primary" }),
    button("?", showShortcuts, { "aria-label": "Keyboard and theme", title: "Keyboard and theme" }),
  );
}

addEventListener("hashchange", navigate);
session.addEventListener("change", () => {
  showAccount();
  if (shown?.user !== session.user) navigate();
  if (!session.needsLogin) wakeAll();
});
session.addEventListener("refused", () => {
  showAccount();
  // Nobody can log in without a leader, and the form would hide why.
  if (pulse.overview?.has_leader !== false) void logIn();
});
pulse.addEventListener("change", showBanner);
installShortcuts(views.map(({ name }) => name));
startPulse();
showAccount();
navigate();
