// Radio buttons. Without a `value`, the form can't be sent until the user has chosen one.
import { t } from "../texts.js";
import { html, useState } from "../view.js";
import { Field } from "./dialog.js";

/** `options` has the [label, hint] of each value. */
export function Options({ legend, name, options, value, setValue }) {
  const option = ([each, [label, hint]]) => html`<label key=${each} class="choice">
    <input type="radio" name=${name} value=${each} required ...${setValue && { checked: value === each }}
      onChange=${() => setValue?.(each)} />
    <span><strong>${label}</strong>${hint && html`<span class="hint">${hint}</span>`}</span></label>`;
  return html`<fieldset class="stack tight"><legend>${legend}</legend>
    ${Object.entries(options).map(option)}</fieldset>`;
}

/** The choice between all files and the field `prefix`. */
export function Scope() {
  const [scope, setScope] = useState();
  const options = { all: [t("scope.all")], some: [t("scope.some")] };
  const prefix = html`<${Field} label=${t("scope.prefix")} hint=${t("scope.prefix_hint")} name="prefix" required
    autocomplete="off" autocapitalize="none" />`;
  return html`<${Options} legend=${t("scope.title")} name="scope" options=${options}
    value=${scope} setValue=${setScope} />${scope === "some" && prefix}`;
}
