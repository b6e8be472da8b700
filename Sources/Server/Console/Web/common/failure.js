import { CallError } from "./api.js";
import { logIn } from "./login.js";
import { button, prose, state } from "./widgets.js";

/**
 * What stands in place of data that could not be read.
 * @param {unknown} error @param {string} forbidden which right is missing.
 */
export function failure(error, forbidden) {
  if (!(error instanceof CallError)) return state("This cannot be shown", String(error));
  if (error.needsLogin) return state("Log in to see this", button("Log in", logIn, { class: "primary" }));
  if (error.isForbidden) return state("Your roles do not allow this", ...prose(forbidden));
  if (error.hasNoLeader) return state("This needs a leader", "It appears as soon as a majority of the members runs.");
  if (error.code === -1) return state("The member does not answer", "The console keeps trying.");
  return state("The member refuses", `${error.message}. The console keeps trying.`);
}

/** Whether what was read earlier may still be shown: the banner says that it is old. @param {unknown} error */
export const isPassing = (error) =>
  error instanceof CallError && !error.needsLogin && (error.code === -1 || error.hasNoLeader);
