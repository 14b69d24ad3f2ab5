// Starts the import of a disk that is plugged into the box.
import { change, errorText, read, useQuery } from "../../api.js";
import { Check, Field, FormDialog, VERBATIM } from "../../parts/dialog.js";
import { Choice } from "../../parts/list.js";
import { bytes, sanitizeName, t } from "../../texts.js";
import { html } from "../../view.js";

export function DiskDialog({ close, started }) {
  const found = useQuery(() => read("ListImportDisks"), [], 3);
  const disks = found.data?.disks ?? [];
  const submit = ({ disk, bucket, check }) =>
    change("StartFolderImport", { disk, bucket, check: Boolean(check), keepBoth: !check }).then(
      started,
    );
  const options = disks.map(({ id, name, size, fileSystem }) => ({
    value: id,
    text: `${sanitizeName(name)} · ${bytes(size)} · ${fileSystem}`,
  }));
  const hint = t(disks.length ? "transfer.disk_hint" : "transfer.disk_none");
  return html`<${FormDialog} title=${t("transfer.disk_new")} close=${close}
    submit=${submit} action=${t("transfer.start")}>
    <${Choice} label=${t("transfer.disk")} hint=${hint} name="disk" options=${options} required />
    <${Field} label=${t("transfer.disk_bucket")} hint=${t("transfer.disk_bucket_hint")}
      name="bucket" required ...${VERBATIM} />
    <${Check} label=${t("transfer.check")} hint=${t("transfer.check_hint")} name="check" />
    ${found.error && html`<p class="error" role="alert">${errorText(found.error)}</p>`}<//>`;
}
