// The page for copying buckets from and to other S3 servers. It is part of the buckets panel.
import { Title } from "../../parts/title.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";
import { Imports } from "./imports.js";
import { Mirrors } from "./mirrors.js";

export const TransferPage = () => html`
  <${Title}>${t("transfer.title")}<//>
  <div class="stack narrow"><${Imports} /><${Mirrors} /></div>`;
