// The rest of a bucket's settings, each in a card of its own file.
import { html } from "../../view.js";
import { Names } from "./aliases.js";
import { Cors } from "./cors.js";
import { Remove } from "./delete-bucket.js";
import { Lifecycle } from "./lifecycle.js";
import { Quotas } from "./quotas.js";

const CARDS = [Names, Quotas, Lifecycle, Cors, Remove];

export const Tab = ({ bucket, again }) => html`
  <div class="stack narrow">${CARDS.map((Card) => html`<${Card} key=${Card.name} bucket=${bucket} again=${again} />`)}</div>`;
