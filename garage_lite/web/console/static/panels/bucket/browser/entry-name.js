// The name of a file on one line. If it is too long, it loses its folder first, and then its middle.
import { html } from "../../../view.js";

/** The end of a name often tells it from its neighbours. It begins with a letter that joins no other. */
const START_AND_END = /^(.{14,}?)([ -~].{7,11})$/su;
const RIGHT_TO_LEFT = /[\u0590-\u08ff]/;

/** Return the subfolder, the start and the end of a label. Only the start is always there. */
export function namePartsOf(label) {
  const [, subfolder, name] = label.match(/^(.*\/(?=.))?(.*)$/s);
  const [, start = name, end] = (!RIGHT_TO_LEFT.test(name) && name.match(START_AND_END)) || [];
  return { subfolder, start, end };
}

export function EntryName({ label }) {
  const { subfolder, start, end } = namePartsOf(label);
  return html`<span class="entry-name">
    ${subfolder && html`<span class="subfolder">${subfolder}</span>`}
    <span class="own-name"><span>${start}</span>${end && html`<span>${end}</span>`}</span></span>`;
}
