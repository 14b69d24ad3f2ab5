// The page that follows "Connect a device": one app's steps and values, and whether it has worked.
import { request, useQuery } from "../../api.js";
import { Copyable } from "../../parts/copy.js";
import { Icon } from "../../parts/icon.js";
import { Choice } from "../../parts/list.js";
import { Qr } from "../../parts/qr.js";
import { ErrorNotice, QueryResult } from "../../parts/status.js";
import { to } from "../../router.js";
import { t } from "../../texts.js";
import { html, useRef, useState } from "../../view.js";
import { NoBinWarning, useDriveAddress } from "./drive.js";
import {
  asText,
  DRIVE_SETUPS,
  driveValues,
  FOLDER_SETUPS,
  isDrive,
  onlyPlace,
  s3Values,
} from "./settings.js";

const PROGRESS_SECONDS = 3;
/** What each system has in place of "http" in an address. */
const SCHEMES = { windows: "http", mac: "http", gnome: "dav", kde: "webdav" };
/** The names of the texts of the steps before and after the values. */
const STEPS = {
  iphone: [
    ["iphone_install", "iphone_add"],
    ["iphone_send", "iphone_automatic"],
  ],
  android: [
    ["android_install", "android_add"],
    ["android_task", "android_run"],
  ],
  app: [["app_add"], ["app_send"]],
  webdav: [["webdav_add"], ["app_send"]],
};

/** Return the names of the setup pages that suit a key. */
export function setupsOf(key) {
  if (isDrive(key)) return DRIVE_SETUPS;
  return onlyPlace(key) ? FOLDER_SETUPS : [];
}

export function Setup({ accessKey, setup }) {
  const Steps = isDrive(accessKey) ? DriveSteps : S3Steps;
  return html`<${Steps} accessKey=${accessKey} setup=${setup} /><${Progress} accessKey=${accessKey} />`;
}

function S3Steps({ accessKey, setup }) {
  const result = useQuery(() => request("/api/endpoints"), []);
  const content = ({ region, ...address }) => html`<${AppSteps} setup=${setup} address=${address}
    valuesAt=${(url) => s3Values(setup, accessKey, { url, region })} />`;
  return html`<${QueryResult} result=${result}>${content}<//>`;
}

function DriveSteps({ accessKey, setup }) {
  const result = useDriveAddress(accessKey);
  const valuesAt = (url) => driveValues(accessKey, url);
  const content = (address) => html`<${NoBinWarning} names=${address.withoutBin} />
    ${
      setup === "computer"
        ? html`<${ComputerSteps} address=${address} valuesAt=${valuesAt} />`
        : html`<${AppSteps} setup=${setup} address=${address.apps ?? address} valuesAt=${valuesAt} />`
    }`;
  return html`<${QueryResult} result=${result}>${content}<//>`;
}

/** Return the chosen one of the box's addresses, and the part of the page that says where it works. */
function useAddress(address) {
  const all = [address, ...address.others];
  const [picked, pick] = useState();
  const { url, reach } = all.find((each) => each.reach === picked) ?? address;
  const options = all.map((each) => ({ value: each.reach, text: t(`steps.reach_${each.reach}`) }));
  const note =
    all.length > 1
      ? html`<${Choice} label=${t("steps.reach")} name="reach" options=${options} value=${reach} setValue=${pick} />`
      : html`<p class="hint">${t(`key.reach_${reach}`)}</p>`;
  return [url, note];
}

function Values({ values }) {
  const row = ({ label, text, isSecret, isChoice }) => html`<dt>${label}</dt>
    <dd>${
      isChoice
        ? html`<strong>${text}</strong>`
        : html`<${Copyable} text=${text} label=${label}
      secret=${isSecret} />`
    }</dd>`;
  return html`<dl class="facts app-values">${values.map(row)}</dl>`;
}

function AppSteps({ setup, address, valuesAt }) {
  const [url, reachNote] = useAddress(address);
  const values = valuesAt(url);
  const [before, after] = STEPS[setup];
  const step = (name) => html`<li key=${name}>${t(`steps.${name}`)}</li>`;
  return html`<section class="card device-setup">
    <figure class="stack tight"><${Qr} text=${asText(values)} label=${t("steps.qr_label")} />
      <figcaption class="hint">${t("steps.qr")}</figcaption></figure>
    <ol class="stack">${before.slice(0, -1).map(step)}
      <li><div class="stack">${t(`steps.${before.at(-1)}`)}<${Values} values=${values} />${reachNote}</div></li>
      ${after.map(step)}</ol></section>`;
}

/** The computer that is being connected is usually the one that shows this page. */
function likelySystem() {
  if (/Mac/.test(navigator.userAgent)) return "mac";
  return /Linux/.test(navigator.userAgent) && !/Android/.test(navigator.userAgent)
    ? "gnome"
    : "windows";
}

function ComputerSteps({ address, valuesAt }) {
  const [system, setSystem] = useState(likelySystem);
  const [url, reachNote] = useAddress(address);
  const systems = Object.keys(SCHEMES).map((value) => ({
    value,
    text: t(`drives.system_${value}`),
  }));
  const limits = html`<p>${t("drives.limits")}</p>
    <a href="/static/explorer-limits.reg" download="explorer-limits.reg">${t("drives.limits_file")}</a>`;
  return html`<section class="card stack narrow">
    <${Choice} label=${t("drives.system")} name="system" options=${systems} value=${system} setValue=${setSystem} />
    <p>${t(`drives.steps_${system}`)}</p>
    <${Values} values=${valuesAt(url.replace("http", SCHEMES[system]))} />${reachNote}
    ${system === "windows" && limits}</section>`;
}

/** Ask the box how far the device has come, until its first file is there. */
function Progress({ accessKey }) {
  const last = useRef({ step: "waiting" });
  const ask = async (signal) => {
    const query = { key: accessKey.accessKeyId };
    if (last.current.step !== "sent")
      last.current = await request("/api/devices/progress", { query, signal });
    return last.current;
  };
  const { data: { step } = last.current, error } = useQuery(ask, [], PROGRESS_SECONDS);
  const place = onlyPlace(accessKey);
  const folder = place && to("buckets", place.bucketId, "files", { at: place.prefix });
  // A request for another folder is refused, but counts as a connection.
  const mayBeRefused = step === "connected" && !isDrive(accessKey);
  const isSent = step === "sent";
  return html`<div class="device-progress notice ${step === "waiting" ? "" : "good"}">
      <p class="row" role="status"><${Icon} name=${step === "waiting" ? "history" : "good"} />
        <span class="grow">${t(`steps.${step}`)} ${mayBeRefused && t("steps.check_folder")}</span></p>
      <div class="row">${isSent && folder && html`<a href=${folder}>${t("steps.open_folder")}</a>`}
        <a class="button ${isSent ? "primary" : ""}" href=${to("keys")}>${t("done")}</a></div></div>
    <${ErrorNotice} error=${error} />`;
}
