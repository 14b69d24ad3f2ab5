// A bucket's CORS rules, as presets: no origins, all origins, or a list of origins.
import { change } from "../../api.js";
import { Field, withFields } from "../../parts/dialog.js";
import { reloadAfter } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";

const METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE"];
const rule = (origins, methods) => ({
  AllowedOrigin: origins, AllowedMethod: methods, AllowedHeader: ["*"], ExposeHeader: ["ETag"], MaxAgeSeconds: 3600,
});
// The same rules as `for_any_origin` in core/model/cors.py.
const EXPOSED = "ETag Date Accept-Ranges Content-Range Content-Encoding Content-Disposition Retry-After x-amz-bucket-region x-amz-version-id *";
const ANY = [["https://*", "http://*"], ["*"]].map((origins) => ({
  AllowedOrigin: origins, AllowedMethod: METHODS, AllowedHeader: ["*"], ExposeHeader: EXPOSED.split(" "),
}));
const isOneOfAny = (found) => ANY.some((each) => Object.keys(each).every((name) => `${each[name]}` === `${found[name]}`));

/** Return the preset that matches the rules: "off", "read", "mine", "any", or "own" for custom rules. */
function presetOf(rules) {
  if (!rules?.length) return "off";
  const [{ AllowedOrigin: origins, AllowedMethod: methods }] = rules;
  if (rules.every(isOneOfAny)) return "any";
  if (rules.length > 1) return "own";
  if (origins.join() === "*" && methods.join() === "GET,HEAD") return "read";
  return !origins.includes("*") && methods.join() === METHODS.join() ? "mine" : "own";
}

export function Cors({ bucket, reload }) {
  const now = presetOf(bucket.corsRules);
  const [preset, setPreset] = useState(now);
  const submit = (fields) => {
    const origins = (fields.origins ?? "").split(/[\s,]+/).filter(Boolean);
    const corsRules = { off: [], read: [rule(["*"], ["GET", "HEAD"])], mine: [rule(origins, METHODS)], any: ANY }[preset];
    return reloadAfter(change("UpdateBucket", { corsRules }, { id: bucket.id }), reload, t("saved"));
  };
  return html`
    <section class="card"><form class="stack" onSubmit=${withFields(submit)}>
      <div><h2>${t("cors.title")}</h2><p class="hint">${t("cors.hint")}</p></div>
      <fieldset class="stack tight"><legend class="hidden-text">${t("cors.title")}</legend>
        ${["off", "read", "mine", "any", ...(now === "own" ? ["own"] : [])].map((each) => html`
          <label key=${each} class="check"><input type="radio" name="preset" checked=${preset === each} onChange=${() => setPreset(each)} />
            <span>${t(`cors.${each}`)}</span></label>`)}</fieldset>
      ${preset === "mine" && html`<${Field} label=${t("cors.origins")} hint=${t("cors.origins_hint")} name="origins" required
        placeholder="https://www.example.org" defaultValue=${now === "mine" ? bucket.corsRules[0].AllowedOrigin.join(" ") : ""} />`}
      <div class="actions"><button class="button" disabled=${preset === "own"}>${t("save")}</button></div>
    </form></section>`;
}
