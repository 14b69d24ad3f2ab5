// The deleted files of a versioned bucket, which can be restored.
import { request } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { Icon } from "../../../parts/icon.js";
import { ErrorNotice, Spinner } from "../../../parts/status.js";
import { toast, withToast } from "../../../parts/toasts.js";
import { go, to } from "../../../router.js";
import { bytes, dateTime, sanitizeName, t } from "../../../texts.js";
import { html, useEffect, useRef, useState } from "../../../view.js";
import { HistoryDialog } from "./history.js";

const WANTED = 100;
/** A search pauses after this many requests, each of which reads up to 5,000 versions. */
const REQUESTS_MAX = 40;
/** Longer lists are replaced by their continuation, so that the page stays responsive. */
const SHOWN_MAX = 1000;
const NATURAL = new Intl.Collator(undefined, { numeric: true });

/** Search for deleted files. Returns {objects, next, busy, error, more, reload, drop}. */
function useDeleted(bucket, prefix, search) {
  const [state, setState] = useState({ objects: [], busy: true });
  const latestRequest = useRef(0);
  const load = async (before, after) => {
    const requestId = ++latestRequest.current;
    setState({ objects: before, next: after, busy: true });
    let found = 0;
    try {
      for (let count = 0; count < REQUESTS_MAX && found < WANTED; count += 1) {
        const page = await request(`/api/objects/${bucket}/deleted`, { query: { prefix, search, after } });
        if (requestId !== latestRequest.current) return;
        setState((now) => ({ ...now, objects: [...now.objects, ...page.objects], next: page.next }));
        found += page.objects.length;
        if (!(after = page.next)) break;
      }
      setState((now) => ({ ...now, busy: false }));
    } catch (error) {
      if (requestId === latestRequest.current) setState((now) => ({ ...now, busy: false, error }));
    }
  };
  useEffect(() => {
    load([]);
    return () => { latestRequest.current += 1; };
  }, [bucket, prefix, search]);
  return {
    ...state,
    reload: () => load([]),
    more: () => load(state.objects.length < SHOWN_MAX ? state.objects : [], state.next),
    drop: (key) => setState((now) => ({ ...now, objects: now.objects.filter((each) => each.key !== key) })),
  };
}

export function Tab({ bucket, query, reload }) {
  const at = query.get("at") ?? "";
  const words = query.get("search") ?? "";
  const list = useDeleted(bucket.id, at, words);
  const [history, setHistory] = useState(null);
  const isOpen = useRef(true);
  useEffect(() => () => { isOpen.current = false; }, []);
  const restore = (objects) => withToast(async () => {
    let count = 0;
    try {
      for (const { key, version } of objects) {
        if (!isOpen.current) break;
        const { restored } = await request(`/api/objects/${bucket.id}/deleted/restore`, { body: { key, version } });
        if (restored) count += 1;
        else toast(t("versions.exists", { name: sanitizeName(key) }), "bad");
        list.drop(key);
      }
    } finally {
      if (count) toast(t("versions.restored", { n: count }));
      reload();
    }
  });
  const search = (event) => {
    event.preventDefault();
    go("buckets", bucket.id, "deleted", { search: new FormData(event.target).get("search") });
  };
  const objects = [...list.objects].sort((a, b) => NATURAL.compare(a.key, b.key));
  return html`
    <div class="spread"><div class="grow"><h2>${t("versions.deleted")}</h2><p class="hint">${t("versions.deleted_hint")} ${t("versions.moved_hint")}</p></div>
      <a class="button" href=${to("buckets", bucket.id, "files", { at: at.replace(/[^/]*$/, "") })}><${Icon} name="back" />${t("versions.back")}</a></div>
    <form class="files-head" onSubmit=${search}>
      <label class="search"><span class="hidden-text">${t("versions.words")}</span><${Icon} name="search" />
        <input key=${at + words} type="search" name="search" placeholder=${t("versions.words")} defaultValue=${words || at} autocapitalize="none" /></label>
      <button class="button">${t("versions.search")}</button>
      ${objects.length > 1 && html`<${AsyncButton} class="button" run=${() => restore(objects)}>${t("versions.restore_listed", { n: objects.length })}<//>`}
    </form>
    <${ErrorNotice} error=${list.error} reload=${list.reload} />
    ${objects.length > 0 && html`<ul class="card names versions" aria-label=${t("versions.deleted")}>${objects.map((object) => html`
      <li key=${object.key}><div><strong>${sanitizeName(object.key)}</strong>
          <p class="soft small-text">${t("versions.deleted_on", { when: dateTime(object.deleted), size: bytes(object.size) })}</p></div>
        <div class="row"><button class="button small quiet" onClick=${() => setHistory(object.key)}>${t("versions.history")}</button>
          <${AsyncButton} class="button small" run=${() => restore([object])}>${t("versions.restore")}<//></div></li>`)}</ul>`}
    ${list.busy ? html`<${Spinner} />` : list.next
      ? html`<div class="actions middle"><button class="button" onClick=${list.more}>${t("versions.search_on")}</button></div>`
      : !objects.length && !list.error && html`<div class="card empty"><h2>${t(at || words ? "versions.none_matching" : "versions.none_deleted")}</h2></div>`}
    ${history !== null && html`<${HistoryDialog} bucket=${bucket} name=${history} close=${() => setHistory(null)}
      changed=${() => { list.reload(); reload(); }} />`}`;
}
