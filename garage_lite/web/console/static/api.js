// Requests to this node: the Admin API and the console's own endpoints.
//
// Every request carries the session cookie. If the session has expired, the user is sent to the
// login page and then back.
import { addTranslations, currentLanguage, hasText, serverText, t } from "./texts.js";
import { user } from "./user.js";
import { useCallback, useEffect, useRef, useState } from "./view.js";

/** A request that was rejected or got no response. `code` is for programs, `text` for users. */
export class ApiError extends Error {
  constructor(status, code, message, coded) {
    super(message);
    this.status = status;
    this.code = code;
    this.coded = coded;
  }

  get text() {
    if (hasText(`error.${this.coded?.cause}`)) return t(`error.${this.coded.cause}`, { advice: serverText(this.coded.advice ?? "") });
    if (this.coded?.isDiskFull) return t("error.disk_full");
    if (this.coded?.messageCode) return serverText(this.message);
    if (this.code === "ServiceUnavailable") return t("error.unavailable", { why: serverText(this.message).replace(/\.?$/, ".") });
    const key = `error.${this.code}`;
    return hasText(key) ? t(key) : serverText(this.message);
  }
}

/** Return the message to show for any thrown value. */
export const errorText = (error) => (error instanceof ApiError ? error.text : serverText(String(error?.message ?? error)));

/** Return the headers of every request. With them, the server's messages come with translations. */
export const consoleHeaders = () => ({ "X-Garage-Lite": "1", "X-Garage-Lite-Language": currentLanguage() });

/** Parse a response. If it has translations, keep them and return the value that they came with. */
function parse(text) {
  const parsed = JSON.parse(text);
  if (!parsed?.serverTranslations) return parsed;
  addTranslations(parsed.serverTranslations);
  return parsed.value;
}

/** Like `fetchOk`, and return the parsed JSON response, or null if it is empty. */
export async function request(path, options) {
  const text = await (await fetchOk(path, options)).text();
  return text ? parse(text) : null;
}

/** Return the response to a request, or throw. With a `body`, the default method is POST. */
export async function fetchOk(path, { method, query = {}, body, password, headers, ...options } = {}) {
  const known = Object.entries(query).filter(([, value]) => value !== undefined && value !== null);
  const address = known.length ? `${path}?${new URLSearchParams(known)}` : path;
  const init = { method: method ?? (body === undefined ? "GET" : "POST"), body, ...options, headers: { ...consoleHeaders(), ...headers } };
  if (body !== undefined && !(body instanceof Blob)) {
    init.headers["Content-Type"] = "application/json";
    init.body = JSON.stringify(body);
  }
  if (password !== undefined)
    Object.assign(init.headers, { "X-Garage-Lite-Password": encodeURIComponent(password), "X-Garage-Lite-Confirm": "1" });
  let response;
  try {
    response = await fetch(address, init);
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new ApiError(0, "Unreachable", error.message);
  }
  if (response.headers.get("Content-Type")?.includes("json")) noteOffline(response); // A file may be cached.
  if (response.ok) return response;
  throw responseError(response.status, await response.text());
}

/** Responses say whether the box has a quorum. The shell listens for changes. */
function noteOffline({ ok, headers }) {
  const state = headers.get("X-Garage-Lite-Offline");
  if ((!ok && !state) || state === (user.offline ?? null)) return;
  user.offline = state;
  dispatchEvent(new Event("quorum"));
}

/** Return the ApiError for an error response. A 401 also leads to the login page, unless uploads.js objects. */
export function responseError(status, text) {
  if (status === 401 && dispatchEvent(new Event("logged-out", { cancelable: true }))) location.assign(`/login#${location.hash.slice(1)}`);
  let details = {};
  try {
    details = parse(text) ?? {};
  } catch {
    // The response came from a proxy, so only its status is usable.
  }
  return new ApiError(status, details.code ?? `Status${status}`, details.message ?? t("error.status", { n: status }), details);
}

/** Call an Admin API operation that reads. */
export const read = (operation, query, options) => request(`/v2/${operation}`, { query, ...options });

export const hasBin = async (id) => (await read("GetBucketInfo", { id })).versioning === "Enabled";

/** Call an Admin API operation that writes. `query` holds its documented query parameters. */
export const change = (operation, body, query, password) =>
  request(`/v2/${operation}`, { method: "POST", body, query, password });

/** Call an operation on one node ("self" or an id). Return its response or throw its error. */
export async function onNode(node, operation, body, password) {
  const response = await request(`/v2/${operation}`, { query: { node }, body, password });
  const failed = Object.values(response.error ?? {});
  if (!failed.length) return Object.values(response.success)[0];
  throw new ApiError(502, "NodeFailed", failed[0]);
}

/**
 * Call `fetchData` now and, if `seconds` is set, at that interval while the page is visible.
 *
 * Returns {data, error, reload}. If a later call fails, `data` keeps the last good response.
 * `fetchData` gets a signal that aborts when its result is no longer wanted.
 */
export function useQuery(fetchData, inputs, seconds = 0) {
  const [state, setState] = useState({});
  const latestRequest = useRef(null);
  const reload = useCallback(async () => {
    latestRequest.current?.abort();
    const { signal } = (latestRequest.current = new AbortController());
    try {
      const data = await fetchData(signal);
      if (!signal.aborted) setState({ data });
    } catch (error) {
      if (!signal.aborted) setState((before) => ({ data: before.data, error }));
    }
  }, inputs);
  useEffect(() => {
    setState({});
    let timer;
    let isDue = document.hidden; // A page in a background tab loads when it is first shown.
    const poll = async () => {
      if (!document.hidden) await reload();
      if (seconds && timer !== null) timer = setTimeout(poll, seconds * 1000);
    };
    const onVisibilityChange = () => {
      if (document.hidden || !(seconds || isDue)) return;
      isDue = false;
      reload();
    };
    poll();
    document.addEventListener("visibilitychange", onVisibilityChange);
    return () => {
      clearTimeout(timer);
      timer = null;
      latestRequest.current?.abort();
      document.removeEventListener("visibilitychange", onVisibilityChange);
    };
  }, inputs);
  return { ...state, reload };
}
