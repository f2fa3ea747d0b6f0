// Calls the broker's REST API as the signed-in visitor. Errors are thrown as a `Problem` with the stable code.

export class Problem extends Error {
  constructor(status, body) {
    super(body?.detail || body?.title || `the broker answered ${status}`);
    this.status = status;
    this.code = body?.code ?? "";
    this.body = body ?? {};
  }
}

/** Sends one request. Returns the JSON response, or null if it has no body. */
export async function send(method, path, body, signal) {
  const init = { method, signal, credentials: "same-origin", headers: { accept: "application/json" } };
  if (method !== "GET" && method !== "DELETE") {
    init.headers["content-type"] = "application/json";
    init.body = JSON.stringify(body ?? {});
  }
  let response;
  try {
    response = await fetch(path, init);
  } catch {
    throw new Problem(0, { detail: "the broker cannot be reached; is it running?" });
  }
  const text = await response.text();
  let answer = null;
  try {
    answer = text === "" ? null : JSON.parse(text);
  } catch {
    answer = { detail: text.trim() };
  }
  if (response.ok) return answer;
  if (response.status === 401 && path !== "/api/v1/login") {
    location.assign(`/login?next=${encodeURIComponent(location.pathname + location.search)}`);
  }
  throw new Problem(response.status, answer);
}
