// Calls the broker's REST API as the signed-in visitor. Errors are thrown as a `Problem` with the stable code.

import { hasDrafts } from "./drafts.js";
import { encoded } from "./json.js";
import { announceLogin, loginChanged } from "./login.js";

/** The statuses with which a proxy or the broker gives up on a request that may still take effect. */
const UNDECIDED = [502, 503, 504];

const LOGIN_PATHS = ["/api/v1/login", "/api/v1/logout"];

export class Problem extends Error {
  constructor(status, body) {
    super(body?.detail || body?.title || `the broker answered ${status}`);
    this.status = status;
    this.code = body?.code ?? "";
    this.body = body ?? {};
  }
}

/**
 * Sends one request. Returns the JSON response, or null if it has no body.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 * @param {{ signal?: AbortSignal, headers?: object, onlyReads?: boolean, parse?: (text: string) => unknown }} [options]
 * @returns {Promise<any>}
 */
export async function send(method, path, body, { signal, headers, onlyReads = method === "GET", parse = JSON.parse } = {}) {
  const init = { method, signal, credentials: "same-origin", headers: { accept: "application/json", "qwerq-dashboard": "1", ...headers } };
  if (method !== "GET" && method !== "DELETE") {
    init.headers["content-type"] = "application/json";
    init.body = encoded(body ?? {});
  }
  const undecided = "The request may or may not have taken effect, so check before you repeat it.";
  let response;
  let text;
  try {
    response = await fetch(path, init);
    text = await response.text();
  } catch {
    if (!signal?.aborted) doubt();
    throw new Problem(0, { detail: onlyReads ? "the broker cannot be reached; is it running?" : `No answer came from the broker. ${undecided}` });
  }
  let answer = null;
  try {
    answer = text === "" ? null : response.ok ? parse(text) : JSON.parse(text);
  } catch {
    answer = { detail: text.trim() };
  }
  if (response.ok && LOGIN_PATHS.includes(path)) announceLogin();
  if (response.ok) return answer;

  const problem = new Problem(response.status, answer);
  if (response.status === 401 && path !== "/api/v1/login") {
    loginChanged();
    if (!hasDrafts()) location.assign(`/login?next=${encodeURIComponent(location.pathname + location.search)}`);
    problem.message = "Your login has ended, so nothing was done.";
  } else if (problem.code === "not-leader") {
    // The broker's text names the leader's port for clients, which a browser cannot open.
    problem.message = "This node does not lead now. Check on the leader's page before you repeat the request.";
    doubt();
  } else if (UNDECIDED.includes(response.status)) {
    if (!onlyReads) problem.message += `\n${undecided}`;
    doubt();
  }
  throw problem;
}

/**
 * Fetches the queue that the page is about, if any. Throws if it is gone.
 * @returns {Promise<{ contract?: object | null } | null>}
 */
export async function queueOfPage() {
  const queue = document.querySelector("[data-page-of]")?.getAttribute("data-page-of");
  return queue ? send("GET", `/api/v1/queues/${queue}`) : null;
}

/** Has freshness.js find out whether the page is still served. */
function doubt() {
  document.dispatchEvent(new Event("qwerq:doubt"));
}
