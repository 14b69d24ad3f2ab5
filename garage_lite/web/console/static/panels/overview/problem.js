// One problem of problem-list.js: its sentence, its button, and its folded details.
//
// The node provides each remedy of a trouble with the API calls that perform it. A role change is
// only staged here; the user reviews it on the Nodes page before it is applied.
import { change, request, useQuery } from "../../api.js";
import { FormDialog, Password } from "../../parts/dialog.js";
import { alertText, LostFiles } from "../../parts/health.js";
import { Icon } from "../../parts/icon.js";
import { lazy } from "../../parts/lazy.js";
import { go, to } from "../../router.js";
import { bytes, dateTime, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const SpaceSummary = lazy(() => import("../bucket/versions/space.js"), "SpaceSummary");

const SPACE_PAGE = "buckets/space";
/** The texts of the links to the pages that have more than a general one. */
const LINK_TEXTS = {
  [SPACE_PAGE]: "space.free",
  "nodes/gone": "offline.gone.one",
  "nodes/membership": "membership.open",
  "nodes/missing": "do.see_files",
  "settings/disks": "do.see_disks",
};

function linkOf({ page }, { account, bucketId }) {
  const route = page.split("/");
  const text = LINK_TEXTS[route.slice(0, 2).join("/")] ?? "do.open";
  const query = page === SPACE_PAGE ? { account, bucketId } : {};
  return { text: t(text, { page: t(`shell.${route[0]}`) }), href: to(...route, query) };
}

const Link = ({ text, href }) => html`<a class="button small" href=${href}>${text}</a>`;

/**
 * The button is a link if the problem or its recommended remedy has a page. Otherwise it opens the
 * details, so that nobody dismisses a warning or accepts a loss without the explanation.
 */
export function Problem({ problem, reload }) {
  const { sentence, link, details, trouble, isAdvice, isChoice, isWork } = problem;
  const [isOpen, setOpen] = useState(false);
  const paragraphs = (details || []).filter(Boolean);
  const [recommended] = trouble && !isChoice ? trouble.actions : [];
  const shownLink = link || (recommended?.page && linkOf(recommended, trouble.detail));
  const hasDetails = Boolean(trouble) || paragraphs.length > 0;
  const opener = html`<button class="button small" aria-expanded=${isOpen} onClick=${() => setOpen(!isOpen)}>
    ${t("trouble.what")}</button>`;
  const folded = html`<details open=${isOpen} onToggle=${({ currentTarget }) => setOpen(currentTarget.open)}>
    <summary>${t("trouble.details")}</summary>
    <div class="stack tight">${paragraphs.map((paragraph) => html`<p>${paragraph}</p>`)}
      ${trouble && html`<${TroubleDetails} trouble=${trouble} isOpen=${isOpen} reload=${reload} />`}</div></details>`;
  return html`<article class="problem ${isAdvice ? "advice" : ""}">
    <${Icon} name=${isAdvice ? "info" : "warn"} /><p>${sentence}</p>
    ${shownLink ? html`<${Link} ...${shownLink} />` : hasDetails && !isWork && opener}
    ${hasDetails && folded}</article>`;
}

/** Counting the old versions takes time, so that waits until the details are open. */
function TroubleDetails({ trouble, isOpen, reload }) {
  const [remedy, setRemedy] = useState(null);
  const { detail, actions } = trouble;
  const showsSpace = isOpen && actions.some(({ page }) => page === SPACE_PAGE);
  const item = (
    action,
  ) => html`<${Remedy} key=${action.name + action.by} action=${action} detail=${detail}
    choose=${() => setRemedy(action)} />`;
  return html`<p>${alertText(trouble, "text", detail)}</p>
    <p>${alertText(trouble, "safe")} ${t("trouble.since", { when: dateTime(trouble.since) })}</p>
    <${AffectedFiles} detail=${detail} />
    ${showsSpace && html`<${SpaceSummary} detail=${detail} />`}
    ${actions.length > 0 && html`<ul class="names">${actions.map(item)}</ul>`}
    ${
      remedy &&
      html`<${RemedyDialog} trouble=${trouble} action=${remedy} close=${() => setRemedy(null)}
      reload=${reload} />`
    }`;
}

const AffectedFiles = ({ detail: { objects, objectCount } }) =>
  objects?.length > 0 && html`<${LostFiles} names=${objects} total=${objectCount} />`;

function Remedy({ action, detail, choose }) {
  const refusal = action.refusal && t("trouble.not_now", { why: t(`refusal.${action.refusal}`) });
  const button = () =>
    html`<button class="button small" onClick=${choose}>${t(`do.${action.name}`)}</button>`;
  return html`<li><span>${t(`action.${action.name}`, { by: action.by })}
      ${refusal && html`<br /><span class="soft small-text">${refusal}</span>`}</span>
    ${action.page ? html`<${Link} ...${linkOf(action, detail)} />` : action.calls.length > 0 && button()}</li>`;
}

function RemedyDialog({ trouble, action, close, reload }) {
  const { data: needPassword } = useQuery(() => request("/api/password-operations"), []);
  const { detail } = trouble;
  const [first] = action.calls;
  const submit = async ({ password }) => {
    const isStaged = first.operation === "UpdateClusterLayout";
    for (const { operation, query, body } of isStaged ? [first] : action.calls) {
      const response = await change(operation, JSON.parse(body), query, password);
      const [failure] = Object.values(response?.error ?? {});
      if (failure) throw new Error(failure);
    }
    if (isStaged) go("nodes");
    else await reload();
  };
  const asksPassword =
    action.calls.length === 1 && (action.isFinal || needPassword?.includes(first.operation));
  return html`<${FormDialog} title=${t("trouble.sure")} action=${t(`do.${action.name}`)} danger=${action.isFinal}
      close=${close} submit=${submit}>
    <p>${alertText(trouble, "text", detail)}</p>
    <p>${t(`action.${action.name}`, { by: action.by })}</p>
    ${detail.keptBytes > 0 && html`<p>${t("loss.kept", { size: bytes(detail.keptBytes) })}</p>`}
    <${AffectedFiles} detail=${detail} />
    ${action.isFinal && html`<p><strong>${t("trouble.final")}</strong></p>`}
    ${asksPassword && html`<${Password} />`}<//>`;
}
