// Deletes files and whole folders in batches of up to a thousand, and shows the progress.
import { request } from "../../api.js";
import { Dialog } from "../../parts/dialog.js";
import { ErrorNotice } from "../../parts/status.js";
import { toast } from "../../parts/toasts.js";
import { sanitizeName, t } from "../../texts.js";
import { html, useRef, useState } from "../../view.js";

const KEYS = 100;
const CONSEQUENCES = { Enabled: "deleting.versioned", Suspended: "deleting.suspended" };

export function DeleteDialog({ bucket, names, close, changed }) {
  const [gone, setGone] = useState(null);
  const [error, setError] = useState(null);
  const stopped = useRef(false);
  const folders = names.filter((name) => name.endsWith("/"));
  const files = names.filter((name) => !name.endsWith("/"));
  const leave = () => {
    stopped.current = true;
    close();
  };
  const run = async () => {
    let deleted = 0;
    const deleteBatch = async (body) => {
      const response = await request(`/api/objects/${bucket.id}/delete`, { body });
      if (response.failed.length)
        throw new Error(`${response.failed[0].key}: ${response.failed[0].message}`);
      setGone((deleted += response.deleted));
      return response.more && !stopped.current;
    };
    setGone(0);
    setError(null);
    try {
      for (let from = 0; from < files.length && !stopped.current; from += KEYS)
        await deleteBatch({ keys: files.slice(from, from + KEYS) });
      for (const folder of folders) while (!stopped.current && (await deleteBatch({ folder })));
      toast(t("deleting.done", { n: deleted }));
      leave();
    } catch (failed) {
      setError(failed);
      setGone(null);
    }
    changed();
  };
  const what = [
    files.length && t("deleting.files", { n: files.length }),
    folders.length && t("deleting.folders", { n: folders.length }),
  ];
  return html`
    <${Dialog} title=${t("deleting.title")} close=${leave}>
      <p>${what.filter(Boolean).join(" ")} ${t(CONSEQUENCES[bucket.versioning] ?? "deleting.forever")}</p>
      <ul class="names">${names.slice(0, 6).map((name) => html`<li key=${name}>${sanitizeName(name)}</li>`)}</ul>
      ${names.length > 6 && html`<p class="soft">${t("uploads.more", { n: names.length - 6 })}</p>`}
      <${ErrorNotice} error=${error} />
      <div class="actions"><button class="button" autofocus onClick=${leave}>${t("cancel")}</button>
        <button class="button primary danger" disabled=${gone !== null} onClick=${run}>
          ${gone === null ? t("delete") : t("deleting.gone", { n: gone })}</button></div>
    <//>`;
}
