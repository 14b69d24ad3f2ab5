// Recommends an unused disk for backups, on the overview of a node that has none.
import { request, useQuery } from "../../../api.js";
import { Notice } from "../../../parts/status.js";
import { to } from "../../../router.js";
import { bytes, sanitizeName, t } from "../../../texts.js";
import { html } from "../../../view.js";

const REFRESH_SECONDS = 15;

export const diskTitle = ({ model, kind, name }) =>
  `${sanitizeName(model) || t(`storage.kind_${kind}`)} (${name})`;

export function UnusedDisk() {
  const disk = useQuery(() => request("/api/backup/suggestion"), [], REFRESH_SECONDS).data?.disk;
  if (!disk) return null;
  const target = to("settings", "backups", { disk: disk.name });
  const link = html`<a class="button small" href=${target}>${t("backup.use_disk")}</a>`;
  const text = t("backup.unused_disk", { name: diskTitle(disk), size: bytes(disk.size) });
  return html`<${Notice} action=${link}>${text}<//>`;
}
