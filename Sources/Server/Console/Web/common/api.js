import { refuse, session } from "./session.js";

/** Longer than the member waits for a quorum. */
const patience = 15_000;

export class CallError extends Error {
  /** @param {number} code gRPC's; -1 when there was no answer of a member. @param {string} message */
  constructor(code, message) {
    super(message.replace(/^(etcdserver|martlet): /, ""));
    this.code = code;
    this.needsLogin = code === 16 || /^(user name is empty|revision of auth store is old)$/.test(this.message);
    this.isForbidden = code === 7;
    this.isCompacted = this.message.endsWith("has been compacted");
    this.hasNoLeader = this.message === "no leader";
    /** A change may have been made all the same. */
    this.isUncertain = !this.hasNoLeader && [-1, 1, 4, 14].includes(code);
  }
}

/** Relative to the page, so that it also holds behind a proxy that adds a path. @param {string} path */
export const urlOf = (path) => new URL(`../${path}`, location.href);

/** @param {string} path @param {RequestInit} request @param {string | null} token @param {number} timeout */
async function send(path, request, token, timeout) {
  const headers = new Headers(request.headers);
  if (token !== null) headers.set("Authorization", token);
  const signal = AbortSignal.any([AbortSignal.timeout(timeout), ...(request.signal ? [request.signal] : [])]);
  let response, text;
  try {
    response = await fetch(urlOf(path), { ...request, headers, signal, cache: "no-store", redirect: "error" });
    text = await response.text();
  } catch {
    request.signal?.throwIfAborted();
    throw new CallError(-1, "the member does not answer");
  }
  let body;
  try {
    body = JSON.parse(text);
  } catch {
    // A proxy's page, or a refusal of the host name or the origin.
    const isText = response.headers.get("Content-Type")?.startsWith("text/plain");
    throw new CallError(response.status < 500 ? 2 : -1, `HTTP ${response.status} ${isText ? text.slice(0, 500) : ""}`);
  }
  if (response.ok) return body;
  const error = new CallError(Number(body?.code ?? 2), String(body?.message ?? `HTTP ${response.status}`));
  if (error.needsLogin) refuse(token);
  throw error;
}

/** Without a leader an error is more useful than a wait. @param {object} message @param {AbortSignal} [signal] */
const post = (message, signal) => ({
  method: "POST",
  body: JSON.stringify(message),
  headers: { "Grpc-Metadata-hasleader": "true" },
  signal,
});

/**
 * A call of the JSON gateway that needs a leader.
 * @param {string} method its path behind `/v3/`. @param {object} request @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export const call = (method, request, signal) => send(`v3/${method}`, post(request, signal), session.token, patience);

/**
 * Reads from the member's own copy, also without a leader.
 * @param {object} request @param {AbortSignal} [signal] @returns {Promise<any>}
 */
export const range = (request, signal) =>
  send("v3/kv/range", { ...post({ ...request, serializable: true }, signal), headers: {} }, session.token, patience);

/**
 * @param {string} endpoint its path behind `/martlet/v1/`, and its query.
 * @param {AbortSignal} [signal] @param {number} timeout @returns {Promise<any>}
 */
export const inspect = (endpoint, signal, timeout = patience) =>
  send(`martlet/v1/${endpoint}`, { signal }, session.token, timeout);

/** @param {string} name @param {string} password @returns {Promise<string>} the token. */
export const authenticate = async (name, password) =>
  (await send("v3/auth/authenticate", post({ name, password }), null, patience)).token;

/**
 * Like `Promise.all` of a `map`, with few calls at a time.
 * @template Item, Result
 * @param {Item[]} items @param {(item: Item) => Promise<Result>} work
 */
export async function mapFew(items, work) {
  /** @type {Result[]} */
  const results = [];
  for (let i = 0; i < items.length; i += 4) results.push(...(await Promise.all(items.slice(i, i + 4).map(work))));
  return results;
}
