// Dialogs and form fields. Dialogs use the native <dialog> element, so that Escape, focus and the
// backdrop behave as users expect.
import { errorText } from "../api.js";
import { t } from "../texts.js";
import { NumberInput } from "../typed.js";
import { html, useEffect, useRef, useState } from "../view.js";
import { toast } from "./toasts.js";

/** A modal dialog. `close()` is called however the user dismisses it. `done` adds a button that calls it. */
export function Dialog({ title, close, done, wide, children }) {
  const element = useRef(null);
  useEffect(() => {
    const before = document.activeElement;
    element.current.showModal();
    return () => before?.isConnected && before.focus();
  }, []);
  return html`
    <dialog ref=${element} class=${wide ? "wide" : ""} aria-label=${title} onClose=${close}>
      <div class="stack"><h2>${title}</h2>${children}
        ${done && html`<div class="actions"><button class="button primary" onClick=${done}>${t("done")}</button></div>`}</div>
    </dialog>`;
}

/** A form in a dialog. If `submit(fields)` throws, the dialog shows the error and stays open.
 * With a null `done`, it also stays open after a success. */
export const FormDialog = ({ title, wide, ...form }) => html`
  <${Dialog} title=${title} close=${form.close} wide=${wide}><${Form} done=${form.close} ...${form} /><//>`;

/** A button that opens a FormDialog. `label` is also the default of its title and of its action. */
export function DialogButton({ label, kind = "", disabled, ...form }) {
  const [open, setOpen] = useState(false);
  return html`<button class="button ${kind}" disabled=${disabled} onClick=${() => setOpen(true)}>${label}</button>
    ${open && html`<${FormDialog} title=${label} action=${label} ...${form} close=${() => setOpen(false)} />`}`;
}

/** Return a handler for `onSubmit` that calls `submit(fields)` instead of leaving the page. */
export const withFields = (submit) => (event) => {
  event.preventDefault();
  return submit(Object.fromEntries(new FormData(event.target)));
};

/** After `submit(fields)`, the form waits for `reload()`, shows the toast `success` and calls `done()`. */
export function Form({ close, submit, reload, success, done, action = t("save"), kind = "", danger, disabled, onInput, children }) {
  const [error, setError] = useState(null);
  const [busy, setBusy] = useState(false);
  const sent = async (fields) => {
    setBusy(true);
    setError(null);
    try {
      await submit(fields);
      await reload?.();
      if (success) toast(success);
      done?.();
    } catch (failed) {
      setError(failed);
    }
    setBusy(false);
  };
  return html`
    <form class="stack ${kind}" onSubmit=${withFields(sent)} onInput=${onInput}>
      ${children}
      ${error && html`<p class="error" role="alert">${errorText(error)}</p>`}
      <div class="actions">
        ${close && html`<button type="button" class="button" onClick=${close}>${t("cancel")}</button>`}
        <button class="button primary ${danger ? "danger" : ""}" disabled=${busy || disabled}>${action}</button>
      </div>
    </form>`;
}

/** The password field for actions that require the password again. */
export const Password = ({ autofocus = true, label = t("settings.password") }) => html`
  <${Field} label=${label} name="password" type="password" required autofocus=${autofocus} autocomplete="current-password" />`;

/** A form field with its label and an optional hint. */
export function Field({ label, hint, name, children, ...attributes }) {
  const id = `field-${name}`;
  const described = hint ? `${id}-hint` : null;
  return html`
    <div class="field">
      <label for=${id}>${label}</label>
      ${children ? children({ id, name, "aria-describedby": described })
        : html`<${attributes.type === "number" ? NumberInput : "input"} id=${id} name=${name} aria-describedby=${described} ...${attributes} />`}
      ${hint && html`<p class="hint" id=${described}>${hint}</p>`}
    </div>`;
}

/** The attributes of a field whose text the browser must not complete or correct. */
export const VERBATIM = { autocomplete: "off", autocapitalize: "none", spellcheck: false };

export const Check = ({ label, hint, strong, ...attributes }) => html`
  <label class="check"><input type="checkbox" ...${attributes} />
    <span>${strong ? html`<strong>${label}</strong>` : label}${hint && html`<br /><span class="hint">${hint}</span>`}</span></label>`;
