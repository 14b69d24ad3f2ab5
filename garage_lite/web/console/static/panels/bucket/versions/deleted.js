// The deleted files of a versioned bucket, which can be restored.
import { request } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { Icon } from "../../../parts/icon.js";
import { ErrorNotice, Spinner } from "../../../parts/status.js";
import { toast, withToast } from "../../../parts/toasts.js";
import { go, to } from "../../../router.js";
import { bytes, dateTime, loadServerTexts, sanitizeName, serverText, t } from "../../../texts.js";
import { html, useEffect, useRef, useState } from "../../../view.js";
import { HistoryDialog } from "./history.js";

const WANTED = 100;
const RESTORE_KEYS = 100;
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
        const page = await request(`/api/objects/${bucket}/deleted`, {
          query: { prefix, search, after },
        });
        if (requestId !== latestRequest.current) return;
        setState((now) => ({
          ...now,
          objects: [...now.objects, ...page.objects],
          next: page.next,
        }));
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
    return () => {
      latestRequest.current += 1;
    };
  }, [bucket, prefix, search]);
  return {
    ...state,
    reload: () => load([]),
    more: () => load(state.objects.length < SHOWN_MAX ? state.objects : [], state.next),
    drop: (keys) =>
      setState((now) => ({
        ...now,
        objects: now.objects.filter((each) => !keys.includes(each.key)),
      })),
  };
}

export function Tab({ bucket, query, reload }) {
  const at = query.get("at") ?? "";
  const words = query.get("search") ?? "";
  const list = useDeleted(bucket.id, at, words);
  const [history, setHistory] = useState(null);
  const [ticked, setTicked] = useState([]);
  const isOpen = useRef(true);
  useEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );
  const restore = (objects) =>
    withToast(async () => {
      let count = 0;
      try {
        for (let from = 0; from < objects.length && isOpen.current; from += RESTORE_KEYS) {
          const batch = objects.slice(from, from + RESTORE_KEYS);
          const body = {
            keys: batch.map(({ key }) => key),
            versions: batch.map(({ version }) => version),
          };
          const { restored, kept, failed } = await request(
            `/api/objects/${bucket.id}/deleted/restore`,
            { body },
          );
          count += restored.length;
          list.drop([...restored, ...kept]);
          for (const key of kept) toast(t("versions.exists", { name: sanitizeName(key) }), "bad");
          if (failed.length) await loadServerTexts();
          for (const { key, message } of failed)
            toast(
              t("versions.not_restored", { name: sanitizeName(key), why: serverText(message) }),
              "bad",
            );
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
  const chosen = objects.filter((object) => ticked.includes(object));
  const toggle = (object) =>
    setTicked(
      chosen.includes(object) ? chosen.filter((each) => each !== object) : [...chosen, object],
    );
  return html`
    <div class="spread"><div class="grow"><h2>${t("versions.deleted")}</h2><p class="hint">${t("versions.deleted_hint")} ${t("versions.moved_hint")}</p></div>
      <a class="button" href=${to("buckets", bucket.id, "files", { at: at.replace(/[^/]*$/, "") })}><${Icon} name="back" />${t("versions.back")}</a></div>
    <form class="files-head" onSubmit=${search}>
      <label class="search"><span class="hidden-text">${t("versions.words")}</span><${Icon} name="search" />
        <input key=${at + words} type="search" name="search" placeholder=${t("versions.words")} defaultValue=${words || at} autocapitalize="none" /></label>
      <button class="button">${t("versions.search")}</button>
      ${objects.length > 1 && !chosen.length && html`<${AsyncButton} class="button" run=${() => restore(objects)}>${t("versions.restore_listed", { n: objects.length })}<//>`}
    </form>
    ${
      chosen.length > 0 &&
      html`<div class="chosen"><span role="status">${t("files.chosen", { n: chosen.length })}</span><div class="row">
      <${AsyncButton} class="button small primary" run=${() => restore(chosen)}>${t("versions.restore_chosen")}<//>
      <button class="button small quiet" onClick=${() => setTicked([])}>${t("files.choose_none")}</button></div></div>`
    }
    <${ErrorNotice} error=${list.error} reload=${list.reload} />
    ${
      objects.length > 0 &&
      html`<ul class="card names versions" aria-label=${t("versions.deleted")}>${objects.map(
        (object) => html`
      <li key=${object.key}><label class="check"><input type="checkbox" checked=${chosen.includes(object)} onChange=${() => toggle(object)} />
        <span><strong>${sanitizeName(object.key)}</strong><br />
          <span class="soft small-text">${t("versions.deleted_on", { when: dateTime(object.deleted), size: bytes(object.size) })}</span></span></label>
        <div class="row"><button class="button small quiet" onClick=${() => setHistory(object.key)}>${t("versions.history")}</button>
          <${AsyncButton} class="button small" run=${() => restore([object])}>${t("versions.restore")}<//></div></li>`,
      )}</ul>`
    }
    ${
      list.busy
        ? html`<${Spinner} />`
        : list.next
          ? html`<div class="actions middle"><button class="button" onClick=${list.more}>${t("versions.search_on")}</button></div>`
          : !objects.length &&
            !list.error &&
            html`<div class="card empty"><h2>${t(at || words ? "versions.none_matching" : "versions.none_deleted")}</h2></div>`
    }
    ${
      history !== null &&
      html`<${HistoryDialog} bucket=${bucket} name=${history} close=${() => setHistory(null)}
      changed=${() => {
        list.reload();
        reload();
      }} />`
    }`;
}
