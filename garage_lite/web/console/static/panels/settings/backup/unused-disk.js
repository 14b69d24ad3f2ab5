// Recommends an unused disk for the files on a card, or for a first backup.
import { request, useQuery } from "../../../api.js";
import { Notice } from "../../../parts/status.js";
import { bytes, sanitizeName, t } from "../../../texts.js";
import { html } from "../../../view.js";

const REFRESH_SECONDS = 15;

export const diskTitle = ({ model, kind, name }) =>
  `${sanitizeName(model) || t(`storage.kind_${kind}`)} (${name})`;

export function UnusedDisk() {
  const result = useQuery(() => request("/api/backup/suggestion"), [], REFRESH_SECONDS);
  const { disk, use, page } = result.data ?? {};
  if (!disk) return null;
  const link = html`<a class="button small" href=${page}>${t(`unused.${use}_action`)}</a>`;
  const text = t(`unused.${use}`, { name: diskTitle(disk), size: bytes(disk.size) });
  return html`<${Notice} kind=${use === "files" ? "warn" : ""} action=${link}>${text}<//>`;
}
