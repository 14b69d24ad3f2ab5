// The texts of problems and events, and the warnings that several pages show.
import { hasText, t } from "../texts.js";
import { html } from "../view.js";
import { Icon } from "./icon.js";
import { Notice } from "./status.js";

/** Return the name of the text that describes a problem or an event. */
export const mainPart = ({ turn }) => (turn === "ended" ? "ended" : "text");

/** Return a text of a problem or an event, or a general one if a newer node has reported it. */
export function alertText(about, part, values) {
  const topic = hasText(`alert.${about.topic}.${mainPart(about)}`) ? about.topic : "unknown";
  return t(`alert.${topic}.${part}`, { kind: about.kind, ...values });
}

/** Return what tells a problem or an event from the others. */
export const keyOf = ({ kind, node, detail }) => [kind, node, detail?.path, detail?.subject].join();

/** A banner with a headline. `kind` is "good", "warn" or "bad". */
export const Health = ({ kind, title, text, children }) => html`
  <section class="health ${kind}"><${Icon} name=${kind === "good" ? "good" : "warn"} />
    <div class="stack grow"><div role="status"><h2>${title}</h2><p>${text}</p></div>${children}</div></section>`;

export const RelayLink = () =>
  html`<a href="/manual/cluster/remote-access" target="_blank">${t("relay.more")}</a>`;

/** A warning that some nodes reach each other only through the nodes with these names. */
export const OnlyPaths = ({ names }) =>
  names.length > 0 &&
  html`<${Notice} kind="warn" action=${html`<${RelayLink} />`}>
    ${t("relay.only_path", { names: names.join(", ") })}<//>`;

/** A warning for each place that the layout spells in several ways. */
export const ZoneWarnings = ({ warnings }) =>
  warnings.map(
    (warning) =>
      html`<${Notice} key=${warning.zones} kind="warn">${t("zones.variants", warning)}<//>`,
  );

export const fileSystemText = ({ risk, paths, fileSystem }) =>
  t(`file_system.${risk}`, { paths: paths.join(", "), fileSystem });

export const FileSystemLink = ({ risk }) =>
  risk === "only_backup"
    ? html`<a href="/manual/guide/keep-safe" target="_blank">${t("shell.manual")}</a>`
    : html`<a href="/manual/durability#file-systems" target="_blank">${t("file_system.more")}</a>`;

/** A warning for each node that stores data on a file system that may lose it. */
export const FileSystemWarnings = ({ warnings }) =>
  warnings.map(
    (
      warning,
    ) => html`<${Notice} key=${warning.node + warning.paths + warning.fileSystem} kind="warn"
      action=${html`<${FileSystemLink} risk=${warning.risk} />`}>
      <strong>${warning.name}</strong> ${fileSystemText(warning)}<//>`,
  );

export const LostFiles = ({ names, total }) => html`
  <details open=${total <= 5}><summary>${t("loss.objects", { n: total })}</summary><ul class="names">
    ${names.map((name) => html`<li key=${name}>${name}</li>`)}
    ${total > names.length && html`<li class="soft">${t("loss.more", { n: total - names.length })}</li>`}
  </ul></details>`;
