// The switches that make a bucket behave as it did in MinIO or Garage.
import { change } from "../../api.js";
import { Card } from "../../parts/status.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";
import { Switch } from "./policy.js";

export function Compatibility({ bucket, reload }) {
  const set = (member) => async (enabled) => {
    await change("UpdateBucket", { [member]: enabled }, { id: bucket.id });
    await reload();
  };
  return html`
    <${Card} title=${t("policy.compatibility")} hint=${t("policy.compatibility_hint")}>
      <${Switch} name="slashes" checked=${Boolean(bucket.ignoreLeadingSlash)} set=${set("ignoreLeadingSlash")} />
      <${Switch} name="anonymous" checked=${Boolean(bucket.anonymousPolicy)} set=${set("anonymousPolicy")} />
    <//>`;
}
