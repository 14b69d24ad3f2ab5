// The pages that a household with one box does not need.
import { PageLinks, pageOf } from "../parts/page-links.js";
import { Title } from "../parts/title.js";
import { to } from "../router.js";
import { t } from "../texts.js";
import { html } from "../view.js";
import { Activity } from "./advanced/activity.js";
import { Tokens } from "./keys/tokens.js";
import { Nodes } from "./nodes.js";
import { Kit } from "./settings/kit.js";

const PAGES = { nodes: Nodes, activity: Activity, tokens: Tokens, kit: Kit };

export function Panel({ parts }) {
  const page = pageOf(PAGES, parts[0]);
  return html`<header class="stack"><${Title}>${t("shell.advanced")}<//>
      <${PageLinks} pages=${PAGES} current=${page} link=${(name) => to("advanced", name)} /></header>
    <${PAGES[page]} />`;
}
