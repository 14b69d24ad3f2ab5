// A bucket's versioning: the switch, the space that old versions take, and when they expire.
import { change, read } from "../../../api.js";
import { ErrorNotice } from "../../../parts/status.js";
import { to } from "../../../router.js";
import { bytes, t } from "../../../texts.js";
import { html, useEffect, useRef, useState } from "../../../view.js";
import { AddRuleDialog, describeRule } from "../lifecycle.js";

const NOTHING = { oldVersions: 0, oldBytes: 0, deletedFiles: 0, deletedBytes: 0 };

export function Versioning({ bucket, reload }) {
  const [wanted, setWanted] = useState(null);
  const [error, setError] = useState(null);
  const set = async (enabled) => {
    setWanted(enabled);
    setError(null);
    await change("SetBucketVersioning", { bucketId: bucket.id, enabled }).catch((failed) =>
      setError({ failed, enabled }),
    );
    await reload();
    setWanted(null);
  };
  const state = bucket.objectLock ? "locked" : (bucket.versioning ?? "off").toLowerCase();
  return html`
    <section class="card stack"><h2>${t("versions.title")}</h2>
      <label class="check"><input type="checkbox" checked=${wanted ?? bucket.versioning === "Enabled"}
          disabled=${wanted !== null || Boolean(bucket.objectLock)} onChange=${(event) => set(event.target.checked)} />
        <span><strong>${t("versions.keep")}</strong><br />
          <span class="hint">${t(`versions.is_${state}`)}</span></span></label>
      <${ErrorNotice} error=${error?.failed} reload=${() => set(error.enabled)} />
      ${bucket.versioning && html`<${Usage} bucket=${bucket} /><${Expiry} bucket=${bucket} reload=${reload} />`}
    </section>`;
}

function Usage({ bucket }) {
  const [state, setState] = useState({ ...NOTHING, busy: true });
  const latestRequest = useRef(0);
  const count = async (total) => {
    const requestId = ++latestRequest.current;
    try {
      do {
        const part = await read("GetBucketVersionUsage", {
          bucketId: bucket.id,
          after: total.next,
        });
        if (requestId !== latestRequest.current) return;
        total = {
          ...Object.fromEntries(
            Object.keys(NOTHING).map((name) => [name, total[name] + part[name]]),
          ),
          next: part.next,
        };
        setState({ ...total, busy: Boolean(part.next) });
      } while (total.next);
    } catch (error) {
      if (requestId === latestRequest.current) setState({ ...total, error });
    }
  };
  useEffect(
    () => () => {
      latestRequest.current += 1;
    },
    [],
  );
  // A count that has not reached the end is not restarted, or a busy bucket's would never finish.
  useEffect(() => {
    if (!state.next || !bucket.bytes) count(NOTHING);
  }, [bucket.bytes]);
  const values = { n: state.oldVersions, size: bytes(state.oldBytes) };
  if (state.error)
    return html`<${ErrorNotice} error=${state.error} reload=${() => count(state)} />`;
  if (state.busy) return html`<p class="soft">${t("versions.counting", values)}</p>`;
  const bin = { n: state.deletedFiles, size: bytes(state.deletedBytes) };
  return html`<p>${state.oldVersions ? t("versions.usage", values) : t("versions.no_usage")}</p>
    ${bin.n > 0 && html`<p>${t("versions.bin_usage", bin)}</p>`}`;
}

function Expiry({ bucket, reload }) {
  const [adding, setAdding] = useState(false);
  const rules = (bucket.lifecycleRules ?? []).filter(
    (rule) => rule.Status === "Enabled" && rule.NoncurrentVersionExpiration,
  );
  const describe = ({ Filter, NoncurrentVersionExpiration }) =>
    describeRule({ Filter, NoncurrentVersionExpiration });
  const line = (rule) =>
    html`<p key=${rule.ID}>${t("versions.rule", { rule: describe(rule) })}</p>`;
  const add = html`<button class="button" onClick=${() => setAdding(true)}>${t("versions.expire")}</button>`;
  const close = () => setAdding(false);
  return html`
    ${rules.length ? rules.map(line) : html`<p>${t("versions.no_rule")}</p>`}
    <div class="actions">
      <a class="button" href=${to("buckets", bucket.id, "deleted")}>${t("versions.show_deleted")}</a>
      ${!rules.length && add}</div>
    ${adding && html`<${AddRuleDialog} bucket=${bucket} reload=${reload} first="versions" close=${close} />`}`;
}
