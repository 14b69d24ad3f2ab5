// A time series chart in SVG, with the same data in an expandable table.
import { clock, date, t } from "../texts.js";
import { html } from "../view.js";

const WIDTH = 600;
const HEIGHT = 130;

/** Return a round number at or above `most`, for the top of the scale. */
function ceiling(most) {
  const unit = 10 ** Math.floor(Math.log10(most));
  return [1, 1.5, 2, 3, 5, 7.5, 10].map((step) => step * unit).find((step) => step >= most);
}

/** Return the SVG path through the values, with a gap at each null. */
function line(values, top) {
  const step = WIDTH / Math.max(1, values.length - 1);
  let drawing = false;
  return values.map((value, index) => {
    if (value === null) {
      drawing = false;
      return "";
    }
    const point = `${(index * step).toFixed(1)} ${(HEIGHT - (value / top) * HEIGHT).toFixed(1)}`;
    const lone = !drawing && (values[index + 1] ?? null) === null;
    const command = drawing ? "L" : "M";
    drawing = true;
    return `${command}${point}${lone ? "h0" : ""}`;
  }).join("");
}

/**
 * Render a chart of at most two `series`, each {name, values}, at the timestamps `times`.
 * `format(value)` returns a value's label. The scale reaches at least `least`.
 */
export function Plot({ title, series, format, times, least = 1 }) {
  const known = series.flatMap(({ values }) => values.filter((value) => value !== null));
  const top = ceiling(Math.max(...known, least));
  const when = times.at(-1) - times[0] > 2 * 86400e3 ? date : clock;
  const latest = (values) => values.findLast((value) => value !== null);
  return html`
    <figure class="plot card">
      <figcaption class="spread"><h3>${title}</h3><div class="row">${series.map(({ name, values }, at) => html`
        <span key=${name} class="legend legend-${at}">${name} <strong>${latest(values) === undefined ? "–" : format(latest(values))}</strong></span>`)}</div></figcaption>
      <div class="plot-area"><span class="scale">${format(top)}</span>
        <svg viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" aria-hidden="true">
          <path class="rule" d="M0 .5H${WIDTH}M0 ${HEIGHT / 2}H${WIDTH}M0 ${HEIGHT - 0.5}H${WIDTH}" />
          ${series.map(({ name, values }, at) => html`<path key=${name} class="line line-${at}" d=${line(values, top)} />`)}
        </svg>
        <div class="spread soft small-text"><span>${when(times[0])}</span><span>${when(times.at(-1))}</span></div></div>
      <details><summary>${t("plot.table")}</summary><div class="table short" tabindex="0" role="region" aria-label=${title}><table>
        <thead><tr><th>${t("plot.time")}</th>${series.map(({ name }) => html`<th key=${name} class="number">${name}</th>`)}</tr></thead>
        <tbody>${sampled(times).map((at) => html`<tr key=${at}><th scope="row">${when(times[at])}</th>
          ${series.map(({ name, values }) => html`<td key=${name} class="number">${values[at] === null ? "–" : format(values[at])}</td>`)}</tr>`)}</tbody>
      </table></div></details>
    </figure>`;
}

/** Return the indexes of about a dozen evenly spaced samples, newest first. */
function sampled(times) {
  const step = Math.max(1, Math.floor(times.length / 12));
  return times.map((_, at) => at).filter((at) => (times.length - 1 - at) % step === 0).reverse();
}
