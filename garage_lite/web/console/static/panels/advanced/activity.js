// What the nodes are doing: this node's traffic, its background tasks, and the recent events.
import { onNode, read, request, useQuery } from "../../api.js";
import { alertText, keyOf, mainPart } from "../../parts/health.js";
import { Plot } from "../../parts/plot.js";
import { QueryResult } from "../../parts/status.js";
import { bytes, dateTime, number, rate, serverText, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { fetchStatistics } from "../overview/room.js";

const SPANS = ["hour", "day", "month"];
const EVENTS_MAX = 8;
const SECONDS = 5;

export function Activity() {
  const workers = useQuery(() => onNode("self", "ListWorkers", { busyOnly: true }), [], SECONDS);
  const events = useQuery(() => read("ListClusterEvents"), [], SECONDS);
  const hasWorkers = workers.error || workers.data?.length > 0;
  return html`<${Totals} /><${Traffic} />
    ${hasWorkers && html`<${QueryResult} result=${workers}>${(data) => html`<${Workers} workers=${data} />`}<//>`}
    <${QueryResult} result=${events}>${(data) => html`<${Events} events=${data} />`}<//>`;
}

/** Without a quorum, there are no totals. */
function Totals() {
  const text = ({ totalObjectCount, totalObjectBytes, bucketCount }) =>
    t("contents.totals", {
      objects: totalObjectCount,
      size: bytes(totalObjectBytes),
      buckets: bucketCount,
    });
  const result = useQuery(fetchStatistics, [], SECONDS);
  return html`<${QueryResult} result=${result}>${(data) => data && html`<p>${text(data)}</p>`}<//>`;
}

/** Show this node's traffic, from its in-memory history. */
function Traffic() {
  const [span, setSpan] = useState("hour");
  const seconds = span === "hour" ? 10 : 60;
  const result = useQuery(() => request("/api/history", { query: { span } }), [span], seconds);
  const spanButton = (each) => html`<button key=${each} aria-pressed=${each === span}
    onClick=${() => setSpan(each)}>${t(`traffic.${each}`)}</button>`;
  return html`
    <section class="stack"><div class="spread"><h2>${t("traffic.title")}</h2>
      <div class="segments" role="group" aria-label=${t("traffic.span")}>${SPANS.map(spanButton)}</div></div>
      <${QueryResult} result=${result}>${(history) => html`<${Plots} history=${history} />`}<//>
    </section>`;
}

function Plots({ history }) {
  const series = (text, field) => ({ name: t(`traffic.${text}`), values: history[field] });
  const perMinute = (value) => t("traffic.per_minute", { n: Math.round(value * 60) });
  const milliseconds = (value) => `${number(value, value < 10 ? 1 : 0)} ms`;
  return html`<div class="grid plots">
    <${Plot} title=${t("traffic.bytes")} times=${history.times} format=${rate} least=${10e3}
      series=${[series("received", "received"), series("sent", "sent")]} />
    <${Plot} title=${t("traffic.requests")} times=${history.times} format=${perMinute}
      series=${[series("all", "requests"), series("errors", "errors")]} />
    <${Plot} title=${t("traffic.latency")} times=${history.times} format=${milliseconds} least=${10}
      series=${[series("slowest", "slowest")]} /></div>`;
}

function Workers({ workers }) {
  const row = ({ id, name, progress, queueLength }) => html`<li key=${id}>
    <span>${serverText(name)}</span><span class="soft">${serverText(progress ?? "")}
      ${queueLength > 0 && ` ${t("work.left", { n: queueLength })}`}</span></li>`;
  return html`<section class="stack"><h2>${t("work.title")}</h2>
    <ul class="card work">${workers.map(row)}</ul></section>`;
}

/** An outage is recorded only after it has lasted for a while. Its detail has the real start. */
function timeOf({ kind, turn, detail, at }) {
  const isOutageStart = kind === "node_off" && turn === "begun";
  return (isOutageStart && detail.since) || at;
}

/** The most recent events of all nodes. */
function Events({ events }) {
  const row = (event) => html`<li key=${event.at + keyOf(event)}>
    <span>${alertText(event, mainPart(event), event.detail)}</span>
    <span class="soft small-text">${dateTime(timeOf(event))}</span></li>`;
  const list = html`<ul class="names">${events.slice(0, EVENTS_MAX).map(row)}</ul>`;
  return html`<section class="stack"><h2>${t("events.title")}</h2>
    <div class="card">${events.length ? list : html`<p class="soft">${t("events.none")}</p>`}</div></section>`;
}
