// Calls to this node: the Admin API that everybody uses, and the console's own endpoints.
//
// The session's cookie goes with each. One that has ended leads to the login page and back.
import { hasText, t } from "./texts.js";
import { useCallback, useEffect, useRef, useState } from "./view.js";

/** What the server refused, or could not be asked. `code` is for programs, `said` for people. */
export class ApiError extends Error {
  constructor(status, code, message) {
    super(message);
    this.status = status;
    this.code = code;
  }

  get text() {
    const key = `error.${this.code}`;
    return hasText(key) ? t(key) : this.message;
  }
}

/** The sentence to show for anything that was thrown. */
export const errorText = (error) => (error instanceof ApiError ? error.text : String(error?.message ?? error));

/** Operations that a session alone does not open: the password goes with them. */
const PASSWORD_PROTECTED = ["ApplyClusterLayout", "ClusterLayoutSkipDeadNodes"];
export const needsPassword = (operation) => PASSWORD_PROTECTED.includes(operation);

/** Ask `path`; a `body` makes it a POST unless `method` says otherwise. Returns JSON, or null. */
export async function request(path, { method, query = {}, body, signal, password } = {}) {
  const known = Object.entries(query).filter(([, value]) => value !== undefined && value !== null);
  const address = known.length ? `${path}?${new URLSearchParams(known)}` : path;
  const init = { method: method ?? (body === undefined ? "GET" : "POST"), signal, headers: { "X-Garage-Lite": "1" } };
  if (body !== undefined) {
    init.headers["Content-Type"] = "application/json";
    init.body = JSON.stringify(body);
  }
  if (password !== undefined) init.headers["X-Garage-Lite-Password"] = encodeURIComponent(password);
  let response;
  try {
    response = await fetch(address, init);
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new ApiError(0, "Unreachable", error.message);
  }
  const text = await response.text();
  if (response.ok) return text ? JSON.parse(text) : null;
  throw responseError(response.status, text);
}

/** The error that an answer tells of; the end of a session leads to the login page. */
export function responseError(status, text) {
  if (status === 401) goToLogin();
  let details = {};
  try {
    details = JSON.parse(text) ?? {};
  } catch {
    // Something between here and the node answered: its status is all there is.
  }
  return new ApiError(status, details.code ?? `Status${status}`, details.message ?? t("error.status", { n: status }));
}

function goToLogin() {
  location.assign(`/login#${location.hash.slice(1)}`);
}

/** An operation of the Admin API that reads. */
export const read = (operation, query, options) => request(`/v2/${operation}`, { query, ...options });

/** An operation of the Admin API that changes something; `query` as its documentation says. */
export const change = (operation, body, query, password) =>
  request(`/v2/${operation}`, { method: "POST", body, query, password });

/** An operation on one node ("self", an id); its answer, or the node's error. */
export async function onNode(node, operation, body) {
  const response = await request(`/v2/${operation}`, { query: { node }, body });
  const failed = Object.values(response.error ?? {});
  if (failed.length) throw new ApiError(502, "NodeFailed", failed[0]);
  return Object.values(response.success)[0];
}

/**
 * Ask now and, with `seconds`, again and again while the page is in view.
 * Returns {data, error, again}: the last good answer stays while a later one fails.
 */
export function useQuery(fetchData, inputs, seconds = 0) {
  const [state, setState] = useState({});
  const latestRequest = useRef(0);
  const reload = useCallback(async () => {
    const requestId = ++latestRequest.current;
    try {
      const data = await fetchData();
      if (requestId === latestRequest.current) setState({ data });
    } catch (error) {
      if (requestId === latestRequest.current) setState((before) => ({ data: before.data, error }));
    }
  }, inputs);
  useEffect(() => {
    setState({});
    let timer;
    const poll = async () => {
      if (!document.hidden) await reload();
      if (seconds && timer !== null) timer = setTimeout(poll, seconds * 1000);
    };
    const onVisibilityChange = () => document.hidden || reload();
    poll();
    if (seconds) document.addEventListener("visibilitychange", onVisibilityChange);
    return () => {
      clearTimeout(timer);
      timer = null;
      latestRequest.current += 1;
      document.removeEventListener("visibilitychange", onVisibilityChange);
    };
  }, inputs);
  return { ...state, reload };
}
