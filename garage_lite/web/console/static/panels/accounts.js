// The people panel: the list of accounts, or the page of the selected one.
import { read, useQuery } from "../api.js";
import { Icon } from "../parts/icon.js";
import { PagedList } from "../parts/list.js";
import { QueryResult } from "../parts/status.js";
import { Title } from "../parts/title.js";
import { go, to } from "../router.js";
import { sanitizeName, t } from "../texts.js";
import { html, useState } from "../view.js";
import { Account, AccountTags, Invitation } from "./accounts/account.js";
import { placeOf } from "./accounts/levels.js";
import { NewPerson } from "./accounts/new-person.js";

export const Panel = ({ parts }) =>
  parts[0] ? html`<${Account} key=${parts[0]} name=${parts[0]} />` : html`<${Accounts} />`;

function Accounts() {
  const result = useQuery(() => read("ListAccounts"), [], 15);
  const [creating, setCreating] = useState(false);
  const [made, setMade] = useState(null);
  const create = html`<button class="button primary" onClick=${() => setCreating(true)}><${Icon} name="plus" />${t("people.create")}</button>`;
  return html`
    <header class="spread"><${Title}>${t("shell.accounts")}<//>${result.data?.length > 0 && create}</header>
    <${QueryResult} result=${result}>${(accounts) =>
      accounts.length
        ? html`<${PagedList} items=${accounts} textOf=${textOf}>${(shown) => html`<${Table} accounts=${shown} />`}<//>`
        : html`<div class="card empty"><h2>${t("people.none")}</h2><p>${t("people.what")}</p>${create}</div>`}<//>
    <p class="hint">${t("people.node_admin")} <a href="/manual/accounts" target="_blank">${t("shell.manual")}</a></p>
    ${creating && html`<${NewPerson} close=${() => setCreating(false)} done=${setMade} />`}
    ${made && html`<${Invitation} account=${made} close=${() => go("accounts", made.name)} />`}`;
}

const textOf = ({ name, grants }) => [name, ...grants.map(placeOf)].join(" ");

function accessOf({ administrator, grants, hasPolicy }) {
  if (administrator) return t("people.everything");
  const places = [...grants.map(placeOf), ...(hasPolicy ? [t("people.policy")] : [])];
  return (
    places.slice(0, 3).join(", ") + (places.length > 3 ? " …" : "") ||
    html`<span class="soft">${t("people.nothing")}</span>`
  );
}

const Table = ({ accounts }) => html`
  <div class="table" tabindex="0" role="region" aria-label=${t("shell.accounts")}><table>
    <thead><tr><th>${t("welcome.name")}</th><th>${t("people.grants")}</th></tr></thead>
    <tbody>${accounts.map(
      (account) => html`<tr key=${account.name}>
      <th scope="row"><a class="row-link" href=${to("accounts", account.name)}>${sanitizeName(account.name)}</a> <${AccountTags} account=${account} /></th>
      <td>${accessOf(account)}</td></tr>`,
    )}</tbody></table></div>`;
