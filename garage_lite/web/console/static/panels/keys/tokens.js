// Admin tokens for dashboards and scripts, each with its own scope.
import { change, read, useQuery } from "../../api.js";
import { Copyable } from "../../parts/copy.js";
import { Dialog, Field, FormDialog, Password } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { PagedList } from "../../parts/list.js";
import { QueryResult } from "../../parts/status.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { Expires, expiry } from "./expiry.js";

const SCOPES = {
  metrics: ["Metrics"],
  look: ["GetClusterHealth", "GetClusterStatus", "GetClusterStatistics", "GetClusterLayout", "ListBuckets", "GetBucketInfo", "Metrics"],
  all: ["*"],
};

export function Tokens() {
  const result = useQuery(() => read("ListAdminTokens"), []);
  const [creating, setCreating] = useState(false);
  const [made, setMade] = useState(null);
  const [deleting, setDeleting] = useState(null);
  const create = async ({ name, scope, days, password }) => {
    const expiration = days ? new Date(Date.now() + Number(days) * 86400e3).toISOString() : undefined;
    setMade(await change("CreateAdminToken", { name, scope: SCOPES[scope], expiration }, undefined, password));
  };
  const remove = () => change("DeleteAdminToken", undefined, { id: deleting.id });
  return html`
    <section class="stack"><div class="spread"><h2>${t("tokens.title")}</h2>
      <button class="button" onClick=${() => setCreating(true)}><${Icon} name="plus" />${t("tokens.create")}</button></div>
      <p class="soft">${t("tokens.what")}</p>
      <${QueryResult} result=${result}>${(tokens) => tokens.length > 0 && html`<${PagedList} items=${tokens} textOf=${({ name, id }) => `${name} ${id ?? ""}`}>${(shown) => html`
        <div class="table" tabindex="0" role="region" aria-label=${t("tokens.title")}><table>
        <thead><tr><th>${t("keys.name")}</th><th>${t("tokens.scope")}</th><th class="wide-only">${t("key.valid")}</th><td></td></tr></thead>
        <tbody>${shown.map((token) => html`<tr key=${token.id ?? token.name}><th scope="row">${token.name}</th>
          <td>${describeScope(token.scope)}</td><td class="wide-only">${expiry(token)}</td>
          <td class="number">${token.id && html`<button class="button quiet danger small" aria-label=${t("tokens.delete", { name: token.name })} onClick=${() => setDeleting(token)}><${Icon} name="trash" /></button>`}</td></tr>`)}</tbody>
      </table></div>`}<//>`}<//>
      ${creating && html`<${FormDialog} title=${t("tokens.create")} action=${t("create")} close=${() => setCreating(false)} submit=${create} reload=${result.reload}>
        <${Field} label=${t("keys.name")} name="name" required autofocus maxlength="100" autocomplete="off" />
        <fieldset class="stack tight"><legend>${t("tokens.scope")}</legend>${Object.keys(SCOPES).map((scope, at) => html`
          <label key=${scope} class="check"><input type="radio" name="scope" value=${scope} defaultChecked=${at === 0} /><span>${t(`tokens.${scope}`)}</span></label>`)}</fieldset>
        <${Expires} /><${Password} /><//>`}
      ${made && html`<${Dialog} title=${t("tokens.made", { name: made.name })} close=${() => setMade(null)} done=${() => setMade(null)}>
        <p>${t("tokens.once")}</p><${Copyable} text=${made.secretToken} label=${t("tokens.token")} /><//>`}
      ${deleting && html`<${FormDialog} title=${t("tokens.delete", { name: deleting.name })} action=${t("delete")} danger close=${() => setDeleting(null)} submit=${remove} reload=${result.reload}>
        <p>${t("tokens.delete_hint")}</p><//>`}
    </section>`;
}

function describeScope(scope) {
  const known = Object.keys(SCOPES).find((name) => SCOPES[name].join() === scope.join());
  return known ? t(`tokens.${known}`) : t("tokens.operations", { n: scope.length });
}
