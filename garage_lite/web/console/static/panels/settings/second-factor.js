// The user's second factor: an authenticator app, with recovery codes.
import { request, useQuery } from "../../api.js";
import { Copyable } from "../../parts/copy.js";
import { Dialog, Field, FormDialog, Password } from "../../parts/dialog.js";
import { Qr } from "../../parts/qr.js";
import { saveFile } from "../../parts/save-file.js";
import { QueryResult } from "../../parts/status.js";
import { t } from "../../texts.js";
import { user } from "../../user.js";
import { html, useState } from "../../view.js";

const PATH = "/api/second-factor";

export function SecondFactor({ added }) {
  const [dialog, setDialog] = useState(null);
  const [codes, setCodes] = useState(null);
  const action = user.recoveryCodes === null ? "add" : "remove";
  const close = () => setDialog(null);
  const add = async (body) => {
    const { recoveryCodes } = await request(PATH, { body });
    user.recoveryCodes = recoveryCodes.length;
    setCodes(recoveryCodes.join("\n"));
    added();
  };
  const remove = async (body) => {
    await request(PATH, { method: "DELETE", body });
    user.recoveryCodes = null;
  };
  return html`<section class="card spread"><div class="grow"><h2>${t("factor.title")}</h2>
      <p class="hint">${action === "add" ? t("factor.hint") : t("factor.on", { count: user.recoveryCodes })}</p></div>
    <button class="button" onClick=${() => setDialog(action)}>${t(`factor.${action}`)}</button>
    ${dialog === "add" && html`<${FormDialog} title=${t("factor.add")} close=${close} submit=${add}><${Secret} />
      <${Field} label=${t("welcome.code")} name="code" required inputmode="numeric" autocomplete="one-time-code" /><${Password} autofocus=${false} /><//>`}
    ${dialog === "remove" && html`<${FormDialog} title=${t("factor.title")} action=${t("factor.remove")} danger close=${close} submit=${remove}><${Password} />
      <${Field} label=${t("welcome.code")} hint=${t("welcome.code_hint")} name="code" required autocomplete="one-time-code" spellcheck=${false} /><//>`}
    ${codes && html`<${Dialog} title=${t("factor.codes")} close=${() => setCodes(null)}><p>${t("factor.codes_hint")}</p><pre>${codes}</pre>
      <div class="actions"><button class="button" onClick=${() => saveFile("garage-lite-recovery-codes.txt", `${codes}\n`)}>${t("download")}</button>
        <button class="button primary" onClick=${() => setCodes(null)}>${t("done")}</button></div><//>`}</section>`;
}

function Secret() {
  const result = useQuery(() => request(PATH), []);
  return html`<${QueryResult} result=${result}>${({ secret, url }) => html`<div class="stack">
    <p>${t("factor.scan")}</p><div class="qr-frame"><${Qr} text=${url} /></div>
    <${Copyable} text=${secret} label=${t("factor.secret")} /><input type="hidden" name="secret" value=${secret} /></div>`}<//>`;
}
