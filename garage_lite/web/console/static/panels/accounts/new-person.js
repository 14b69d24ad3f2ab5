// The dialog that adds a person, by default with a private space.
import { change } from "../../api.js";
import { Check, Field, FormDialog, VERBATIM } from "../../parts/dialog.js";
import { fromGigabytes } from "../../parts/gigabytes.js";
import { PermanentDelete, permanentDeleteFrom } from "../../parts/permanent-delete.js";
import { t } from "../../texts.js";
import { bucketName } from "../../typed.js";
import { html, useState } from "../../view.js";
import { OwnPassword } from "./account.js";

/** Return a valid bucket name. The letters of some names have no place in one. */
function suggestedBucket(person) {
  const words = bucketName(person.replaceAll(".", " ")).match(/[a-z0-9]+/g) ?? [];
  return `${words.join("-").slice(0, 50)}-private`.replace(/^-|(?<=-)-/g, "");
}

export function NewPerson({ close, done }) {
  const [person, setPerson] = useState("");
  const [typedBucket, setTypedBucket] = useState(null);
  const [administrator, setAdministrator] = useState(false);
  const [hasSpace, setHasSpace] = useState(true);
  const submit = async ({ space, size, permanentDelete, password }) => {
    const fields = { name: person, administrator };
    if (hasSpace && !administrator) {
      if (size) fields.quota = fromGigabytes(size, null);
      fields.space = {
        globalAlias: bucketName(space),
        permanentDelete: permanentDeleteFrom(permanentDelete),
      };
    }
    done(await change("CreateAccount", fields, {}, password));
  };
  const check = (name, checked, set, text) =>
    html`<${Check} label=${t(text)} hint=${t(`${text}_hint`)}
    name=${name} checked=${checked} onChange=${(event) => set(event.target.checked)} />`;
  return html`<${FormDialog} title=${t("people.create")} action=${t("create")} close=${close} submit=${submit}>
    <${Field} label=${t("welcome.name")} hint=${t("people.name_hint")} name="person" required autofocus
      autocomplete="off" onInput=${(event) => setPerson(event.target.value)} />
    ${check("administrator", administrator, setAdministrator, "people.administrator")}
    ${!administrator && check("hasSpace", hasSpace, setHasSpace, "people.space")}
    ${
      !administrator &&
      hasSpace &&
      html`<${Field} label=${t("keys.grant_bucket")} name="space" required
        ...${VERBATIM} value=${typedBucket ?? (person && suggestedBucket(person))}
        onInput=${(event) => setTypedBucket(event.target.value)} />
      <${Field} label=${t("people.quota")} name="size" type="number" min="0" max="1000000" step="any"
        placeholder=${t("buckets.unlimited")} />
      <${PermanentDelete} />`
    }
    <${OwnPassword} /><//>`;
}
