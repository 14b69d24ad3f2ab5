// The settings tab of a bucket. Each card is defined in its own module.
import { html } from "../../view.js";
import { Aliases } from "./aliases.js";
import { Cors } from "./cors.js";
import { DeleteBucket } from "./delete-bucket.js";
import { Encryption } from "./encryption.js";
import { Lifecycle } from "./lifecycle.js";
import { Notifications } from "./notifications.js";
import { ObjectLock } from "./object-lock.js";
import { Quotas } from "./quotas.js";
import { Purge } from "./purge.js";
import { Restore } from "./restore.js";
import { EmptyBucket } from "./versions/empty.js";
import { Versioning } from "./versions/versioning.js";

const CARDS = [Aliases, Quotas, Versioning, Encryption, ObjectLock, Lifecycle, Cors, Notifications, Restore, Purge, EmptyBucket, DeleteBucket];

export const Tab = ({ bucket, reload }) => html`
  <div class="stack narrow">${CARDS.map((Card) => html`<${Card} key=${Card.name} bucket=${bucket} reload=${reload} />`)}</div>`;
