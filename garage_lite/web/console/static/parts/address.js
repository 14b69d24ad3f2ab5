// An address of the box and its alternatives, each with where it works.
import { t } from "../texts.js";
import { html } from "../view.js";
import { Copyable } from "./copy.js";

/** `of` is a link or the S3 endpoint: `{ url, reach, others }`. */
export const Address = ({ of, label }) =>
  [of, ...of.others].map(
    ({ url, reach }) => html`<div><${Copyable} text=${url} label=${label} />
      <p class="hint">${t(`key.reach_${reach}`)}</p></div>`,
  );
