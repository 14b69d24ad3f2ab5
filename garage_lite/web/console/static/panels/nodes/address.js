// Connects to an offline node at the address that it has now.
import { change } from "../../api.js";
import { nodeName } from "../../cluster.js";
import { Field, FormDialog, VERBATIM } from "../../parts/dialog.js";
import { toast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";

const RPC_PORT = 3901;

/** Return `host:port` for a host, an address, a URL or a pasted `ID@HOST:PORT`. */
function hostAndPort(typed) {
  const text = typed.trim().replace(/^.*(@|:\/\/)/, "").replace(/\/.*$/, "");
  if (/^[^[]*:.*:/.test(text)) return `[${text}]:${RPC_PORT}`;
  return /:[^\]]*$/.test(text) ? text : `${text}:${RPC_PORT}`;
}

export function NewAddress({ node, ...form }) {
  const name = nodeName(node);
  const submit = async ({ address }) => {
    const [{ success, error }] = await change("ConnectClusterNodes", [`${node.id}@${hostAndPort(address)}`]);
    if (!success) throw new Error(t("rescue.address_failed", { why: error }));
    toast(t("rescue.address_done", { name }));
  };
  return html`
    <${FormDialog} title=${t("rescue.address_title", { name })} action=${t("rescue.address_connect")} submit=${submit} ...${form}>
      <${Field} label=${t("rescue.address_field")} hint=${t("rescue.address_hint")} name="address" required autofocus ...${VERBATIM} /><//>`;
}
