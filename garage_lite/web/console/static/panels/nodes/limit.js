// Sets or removes a node's storage limit. Unlike a change of its role, this takes effect at once.
import { onNode } from "../../api.js";
import { nodeName } from "../../cluster.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { fromGigabytes, toGigabytes } from "../../parts/gigabytes.js";
import { bytes, t } from "../../texts.js";
import { html } from "../../view.js";

export function Limit({ node, ...form }) {
  const current = node.storageLimit;
  const submit = ({ limit }) =>
    onNode(node.id, "SetNodeStorageLimit", { limit: limit === "" ? null : fromGigabytes(limit, current?.limit) });
  return html`
    <${FormDialog} title=${t("limit.title", { name: nodeName(node) })} submit=${submit} ...${form}>
      <p>${t("limit.intro")}</p>
      ${current && html`<p class="soft">${t("limit.used", { size: bytes(current.used) })}</p>`}
      <${Field} label=${t("limit.field")} hint=${t("limit.hint")} name="limit" type="number" min="0.002" max="1000000" step="any"
        defaultValue=${current ? toGigabytes(current.limit) : ""} />
    <//>`;
}
