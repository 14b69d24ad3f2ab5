// Starts the import of a disk that is plugged into the box.
import { change, errorText, read, useQuery } from "../../api.js";
import { Dialog, Field } from "../../parts/dialog.js";
import { Choice } from "../../parts/list.js";
import { bytes, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { Check, VERBATIM } from "./server.js";

export function DiskDialog({ close, started }) {
  const found = useQuery(() => read("ListImportDisks"), [], 3);
  const disks = found.data?.disks ?? [];
  const [error, setError] = useState(null);
  const [busy, setBusy] = useState(false);
  const submit = async (event) => {
    event.preventDefault();
    const { disk, bucket, overwrite, recheck } = Object.fromEntries(new FormData(event.target));
    const request = { disk, bucket, overwrite: Boolean(overwrite), recheck: Boolean(recheck) };
    setBusy(true);
    await change("StartFolderImport", request).then(started).then(close, setError);
    setBusy(false);
  };
  const options = disks.map(({ id, name, size, fileSystem }) => ({
    value: id,
    text: `${sanitizeName(name)} · ${bytes(size)} · ${fileSystem}`,
  }));
  const hint = t(disks.length ? "transfer.disk_hint" : "transfer.disk_none");
  return html`<${Dialog} title=${t("transfer.disk_new")} close=${close}><form class="stack" onSubmit=${submit}>
    <${Choice} label=${t("transfer.disk")} hint=${hint} name="disk" options=${options} required />
    <${Field} label=${t("transfer.disk_bucket")} hint=${t("transfer.disk_bucket_hint")}
      name="bucket" required ...${VERBATIM} />
    <${Check} label=${t("transfer.overwrite")} hint=${t("transfer.overwrite_hint")} name="overwrite" />
    <${Check} label=${t("transfer.recheck")} hint=${t("transfer.recheck_hint")} name="recheck" />
    ${(error ?? found.error) && html`<p class="error" role="alert">${errorText(error ?? found.error)}</p>`}
    <div class="actions"><button type="button" class="button" onClick=${close}>${t("cancel")}</button>
      <button class="button primary" disabled=${busy || !disks.length}>${t("transfer.start")}</button></div>
  </form><//>`;
}
