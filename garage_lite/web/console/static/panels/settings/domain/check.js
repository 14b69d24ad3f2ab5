// Runs the check of a domain, and shows the DNS records to create and what is missing.
import { change } from "../../../api.js";
import { ErrorNotice, Notice, Spinner } from "../../../parts/status.js";
import { t } from "../../../texts.js";
import { html, useRef, useState } from "../../../view.js";

const KINDS = { ok: "good", note: "", unknown: "warn", problem: "bad" };

/** Return {report, error, busy, run, clear}. A response to outdated input is dropped. */
export function useCheck() {
  const [state, setState] = useState({});
  const latest = useRef(0);
  const run = async (domain, challenge) => {
    const id = ++latest.current;
    setState({ busy: true });
    const next = await change("CheckDomain", { domain, challenge }).then((report) => ({ report }), (error) => ({ error }));
    if (id === latest.current) setState(next);
  };
  const clear = () => {
    latest.current += 1;
    setState({});
  };
  return { ...state, run, clear };
}

export const CheckResult = ({ check: { report, error, busy } }) => html`
  ${busy && html`<${Spinner} text=${t("domain.checking")} />`}
  <${ErrorNotice} error=${error} />
  ${report && html`
    <h3>${t("domain.records")}</h3>
    <ul class="names">${report.records.map((record) => html`<${Record} key=${record.name + record.type} ...${record} />`)}</ul>
    <h3>${t("domain.result")}</h3>
    ${report.findings.map((finding) => html`<${Notice} kind=${KINDS[finding.level]}>${explain(finding, report)}<//>`)}`}`;

const Record = ({ name, type, value, optional }) => html`<li>
  <span><code>${name}</code> ${type}${optional && html` <span class="soft">${t("domain.optional")}</span>`}</span>
  ${value ? html`<code>${value}</code>` : html`<span class="soft">${t("domain.record_unknown")}</span>`}</li>`;

const explain = ({ code, address, ports, expected }, { domain, lanAddress }) =>
  t(`domain.finding_${code}`, { domain, address, expected, ports: ports.join(", "), lan: lanAddress ?? t("domain.this_box") });
