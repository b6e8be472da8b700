// The token stays in the tab's session storage, so that it outlasts a reload, which matters without a quorum. The
// password is not kept.

/** @param {string} name */
export function recall(name) {
  try {
    return sessionStorage.getItem(`martlet.${name}`);
  } catch {
    return null;
  }
}

/** @param {string} name @param {string | null} value */
export function remember(name, value) {
  try {
    if (value === null) sessionStorage.removeItem(`martlet.${name}`);
    else sessionStorage.setItem(`martlet.${name}`, value);
  } catch {
    // A browser that keeps nothing asks for the password after each reload.
  }
}

/** Fires `refused` when the member wants a log-in, and `change` when the user or the token is another one. */
export const session = Object.assign(new EventTarget(), {
  user: recall("user"),
  token: recall("token"),
  needsLogin: false,
});

/** @param {string | null} user @param {string | null} token */
export function setSession(user, token) {
  Object.assign(session, { user, token, needsLogin: user !== null && token === null });
  remember("user", user);
  remember("token", token);
  session.dispatchEvent(new Event("change"));
}

/** @param {string | null} token the one that the member has not accepted. */
export function refuse(token) {
  if (token !== session.token || session.needsLogin) return;
  setSession(session.user, null);
  session.needsLogin = true;
  session.dispatchEvent(new Event("refused"));
}
