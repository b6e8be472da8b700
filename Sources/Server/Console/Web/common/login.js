import { CallError, authenticate } from "./api.js";
import { field, input, openForm } from "./dialog.js";
import { h } from "./dom.js";
import { forgetRights } from "./rights.js";
import { session, setSession } from "./session.js";

let isOpen = false;

/** @param {unknown} error */
function describe(error) {
  if (!(error instanceof CallError)) return String(error);
  if (error.message.startsWith("authentication failed")) return "The name or the password is wrong.";
  if (error.hasNoLeader)
    return "A log-in needs a quorum, and this member has none. The cluster's state is shown anyway.";
  return `No log-in: ${error.message}.`;
}

export async function logIn() {
  if (isOpen) return;
  isOpen = true;
  const name = input({ required: true, autocomplete: "username", value: session.user, autofocus: !session.user });
  const password = input({ type: "password", autocomplete: "current-password", autofocus: !!session.user });
  const isPlain =
    !isSecureContext && h("p", { class: "faint" }, "This address has no TLS: others can read the password.");
  await openForm({
    title: session.user === null ? "Log in" : "Log in again",
    body: [field("User", name), field("Password", password), isPlain],
    action: "Log in",
    cancel: "Not now",
    describe,
    async submit() {
      const token = await authenticate(name.value, password.value).catch((error) => {
        if (error.message === "authentication is not enabled") return null;
        throw error;
      });
      forgetRights();
      setSession(token && name.value, token);
    },
  });
  isOpen = false;
}

/** The reload leaves nothing of the user's data in the page. */
export function logOut() {
  forgetRights();
  setSession(null, null);
  location.reload();
}
