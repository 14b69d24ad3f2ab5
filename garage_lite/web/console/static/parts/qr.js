// Renders text as a QR code in one SVG path. It is dark on light in every theme, as phones require.
import { t } from "../texts.js";
import { correction, generate } from "../vendor/lean-qr-2.7.4.js";
import { html } from "../view.js";

const QUIET = 4;

export function Qr({ text, label = t("qr") }) {
  const code = generate(text, { minCorrectionLevel: correction.L });
  let path = "";
  for (let y = 0; y < code.size; y++) {
    for (let x = 0; x < code.size; x++) if (code.get(x, y)) path += `M${x + QUIET} ${y + QUIET}h1v1h-1z`;
  }
  const size = code.size + 2 * QUIET;
  return html`<svg class="qr" viewBox="0 0 ${size} ${size}" role="img" aria-label=${label} shape-rendering="crispEdges">
    <rect width=${size} height=${size} fill="#fff" /><path d=${path} fill="#000" /></svg>`;
}
