// Reads numbers and names as people type them. <input type="number"> is not used, because an
// English browser drops the comma of "1,5" and submits 15.
import { currentLanguage, t } from "./texts.js";
import { html, useLayoutEffect, useRef } from "./view.js";

const plain = (text) => text.normalize("NFKC").replace(/\p{Cf}/gu, "").replace(/[\p{Pd}\u2212]/gu, "-").trim();

/** Turn "Family Photos" into family-photos, and a site's address into its domain. */
export function bucketName(text) {
  const name = plain(text).toLowerCase().replace(/^https?:\/\/|\/$/g, "");
  return name.includes(".") ? name : name.normalize("NFD").replace(/[\u0300-\u036f'’]/g, "").replace(/[\s_]+/g, "-");
}

/** Return `{value}`, which is "" for no text, or `{problem}` with the name of a text. */
function readNumber(text, isWhole, max) {
  const typed = plain(text).replace(/(?<=\d)[ '’](?=\d{3}(?!\d))/g, "");
  if (!typed) return { value: "" };
  if (isWhole && /^[1-9]\d{0,2}([.,])\d{3}(\1\d{3})*$/.test(typed)) return { value: Number(typed.replace(/\D/g, "")) };
  if (max >= 1000 && /^[1-9]\d{0,2},\d{3}$/.test(typed)) return { problem: "ambiguous" };
  const value = /^[-+]?(\d+[.,]?\d*|[.,]\d+)$/.test(typed) ? Number(typed.replace(",", ".")) : NaN;
  if (!Number.isFinite(value)) return { problem: "invalid" };
  return isWhole && !Number.isInteger(value) ? { problem: "whole" } : { value };
}

/** Return a number with the language's decimal separator, unless a comma would be ambiguous. */
function localized(value) {
  const text = String(value);
  return currentLanguage() === "fr" && !/^[1-9]\d{0,2}\.\d{3}$/.test(text) ? text.replace(".", ",") : text;
}

/** An input for a number. The form's data has it with a decimal point. `onValue` gets the number
 * at each keystroke, and `onChange` when editing ends. */
export function NumberInput({ type, min = -Infinity, max = Infinity, step, onValue, onChange, ...attributes }) {
  const element = useRef(null);
  const read = () => {
    const input = element.current;
    const { value, problem } = readNumber(input.value, step !== "any", Number(max));
    const shown = (limit) => Number(limit).toLocaleString(currentLanguage(), { useGrouping: false });
    let message = problem ? t(`number.${problem}`) : "";
    if (value !== "" && value < Number(min)) message = t("number.min", { limit: shown(min) });
    if (value !== "" && value > Number(max)) message = t("number.max", { limit: shown(max) });
    if (value === "" && input.value) input.value = ""; // Blanks must not satisfy `required`.
    input.setCustomValidity(message);
    return message ? null : value;
  };
  useLayoutEffect(() => {
    const { form, name } = element.current;
    const submit = ({ formData }) => formData.has(name) && formData.set(name, read() ?? formData.get(name));
    read();
    form?.addEventListener("formdata", submit);
    return () => form?.removeEventListener("formdata", submit);
  });
  const report = (listener) => () => {
    const value = element.current && read(); // Removing an edited field also fires `change`.
    if (value !== null) listener?.(value);
  };
  if (attributes.defaultValue) attributes.defaultValue = localized(attributes.defaultValue);
  const keyboard = Number(min) < 0 ? "text" : step === "any" ? "decimal" : "numeric";
  return html`<input ref=${element} type="text" inputmode=${keyboard} autocomplete="off" ...${attributes} onInput=${report(onValue)} onChange=${report(onChange)} />`;
}
