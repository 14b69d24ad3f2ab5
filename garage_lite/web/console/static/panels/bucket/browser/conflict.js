// Finds the uploads whose names are taken, and asks what to do with them.
import { errorText, request, useQuery } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { FormDialog } from "../../../parts/dialog.js";
import { toast, withToast } from "../../../parts/toasts.js";
import { bytes, dateTime, sanitizeName, t } from "../../../texts.js";
import { upload } from "../../../uploads.js";
import { html } from "../../../view.js";

export const PRESENT_MAX = 100;
const SHOWN = 4;

/** Return the keys of the files that already exist. */
export async function existingKeys(bucket, files) {
  const found = new Set();
  for (let from = 0; from < files.length; from += PRESENT_MAX) {
    const keys = files.slice(from, from + PRESENT_MAX).map(({ key }) => key);
    for (const key of await request(`/api/objects/${bucket}/present`, { body: { keys } }))
      found.add(key);
  }
  return found;
}

/** Return the files, with names such as "cat (2).jpg" for those whose keys are in `there`. */
async function withFreeNames(bucket, files, there) {
  const named = files.filter(({ key }) => !there.has(key));
  const own = new Set(files.map(({ key }) => key));
  let left = files.filter(({ key }) => there.has(key));
  for (let number = 2; left.length; number++) {
    const tried = left.map(({ key, file }) => ({
      key: key.replace(/([^/])(\.[^./]*)?$/, `$1 (${number})$2`),
      file,
    }));
    const taken = await existingKeys(bucket, tried);
    const isFree = ({ key }) => !taken.has(key) && !own.has(key);
    for (const each of tried.filter(isFree)) named.push(each);
    left = left.filter((_, index) => !isFree(tried[index]));
  }
  return named;
}

function Comparison({ bucket, name, file }) {
  const { data, error } = useQuery(
    () => request(`/api/objects/${bucket}`, { query: { prefix: name } }),
    [name],
  );
  const stored = data?.objects.find(({ key }) => key === name);
  const describe = (text, size, when) => t(text, { size: bytes(size), when: dateTime(when) });
  return html`<li><div><strong>${sanitizeName(name)}</strong>
    <p class="soft small-text">${stored ? describe("browser.existing_file", stored.size, stored.modified) : error ? errorText(error) : "…"}</p>
    <p class="soft small-text">${describe("browser.new_file", file.size, file.lastModified)}</p></div></li>`;
}

export function Replace({ bucket, files, there, close }) {
  const start = (wanted) => {
    close();
    if (wanted.length) upload(bucket.id, wanted);
    else toast(t("files.nothing_left"));
  };
  return html`<${FormDialog} title=${t("files.replace", { n: there.size })} action=${t("files.replace_them")} close=${close} submit=${() => start(files)}>
    <ul class="names">${files
      .filter(({ key }) => there.has(key))
      .slice(0, SHOWN)
      .map(
        ({ key, file }) => html`
      <${Comparison} key=${key} bucket=${bucket.id} name=${key} file=${file} />`,
      )}</ul>
    ${there.size > SHOWN && html`<p class="soft">${t("uploads.more", { n: there.size - SHOWN })}</p>`}
    <${AsyncButton} class="button" run=${() => withToast(async () => start(await withFreeNames(bucket.id, files, there)))}>${t("files.keep_both")}<//>
    <button type="button" class="button" onClick=${() => start(files.filter(({ key }) => !there.has(key)))}>${t("files.skip_them")}</button><//>`;
}
