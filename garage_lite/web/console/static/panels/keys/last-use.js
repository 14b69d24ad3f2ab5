// When and from where an access key was last used. It loads apart from the rest of the key's page.
import { read, useQuery } from "../../api.js";
import { Card, Notice, QueryResult } from "../../parts/status.js";
import { dateTime, t } from "../../texts.js";
import { html } from "../../view.js";

function describe(use) {
  if (!use) return t("keys.use_none");
  const when = dateTime(use.time);
  if (!use.address) return when;
  if (use.address === "unix") return t("keys.use_local", { when });
  return t("keys.use_from", { when, address: use.address });
}

export function LastUse({ id }) {
  const result = useQuery(() => read("GetKeyLastUse", { id }), [id]);
  const content = ({ lastUse, unansweredNodes: { length } }) => html`
    <p>${describe(lastUse)}</p>
    ${length > 0 && html`<${Notice} kind="warn">${t("keys.use_unanswered", { n: length })}<//>`}`;
  return html`
    <${Card} kind="narrow" title=${t("keys.use")}>
      <${QueryResult} result=${result}>${content}<//><//>`;
}
