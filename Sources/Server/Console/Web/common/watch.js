// Watches go over WebSockets, which do not count against a browser's six connections to a host.
/** @import { KeyRange } from "./rights.js" */
import { CallError, urlOf } from "./api.js";
import { toBase64 } from "./bytes.js";
import { session } from "./session.js";

/** A range as the gateway takes it. @param {KeyRange} range */
export const bounds = ({ from, to }) => ({ key: toBase64(from || "\0"), range_end: toBase64(to ?? "\0") });

/**
 * Passes the responses of watches to `receive`, until that returns true.
 * @param {object[]} watches
 * @param {(response: any, send: (request: object) => void) => boolean} receive
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function watch(watches, receive, signal) {
  signal.throwIfAborted();
  const url = urlOf("v3/watch");
  url.protocol = url.protocol.replace("http", "ws");
  // A script can set no header here, and an address would show the token in logs.
  const socket = new WebSocket(url, session.token === null ? [] : ["Bearer", session.token]);
  /** @param {object} request */
  const send = (request) => socket.readyState === WebSocket.OPEN && socket.send(JSON.stringify(request));
  return new Promise((resolve, reject) => {
    /** @param {unknown} [error] */
    function end(error) {
      socket.onmessage = socket.onclose = null;
      socket.close();
      signal.removeEventListener("abort", abort);
      if (error) reject(error);
      else resolve();
    }
    const abort = () => end(signal.reason);
    signal.addEventListener("abort", abort);
    socket.onopen = () => watches.forEach((create_request) => send({ create_request }));
    socket.onclose = () => end(new CallError(2, "the watch has ended; a proxy has to pass WebSockets for it"));
    socket.onmessage = ({ data }) => {
      const { result, error } = JSON.parse(data);
      if (error) end(new CallError(error.code, error.message));
      else if (result.cancel_reason && !result.compact_revision) end(new CallError(2, result.cancel_reason));
      else if (receive(result, send)) end();
    };
  });
}
