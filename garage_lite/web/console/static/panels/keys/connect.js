// "Connect a device": what it is, whose it is, and its name. The rest has defaults.
import { read, request, useQuery } from "../../api.js";
import { Check, Field, FormDialog } from "../../parts/dialog.js";
import { MoreOptions } from "../../parts/folded.js";
import { Choice } from "../../parts/list.js";
import { Options } from "../../parts/options.js";
import { ErrorNotice, Notice } from "../../parts/status.js";
import { go, to } from "../../router.js";
import { sanitizeName, t } from "../../texts.js";
import { user } from "../../user.js";
import { html, useState } from "../../view.js";
import { DRIVE_SETUPS } from "./settings.js";

const KINDS = ["iphone", "android", "computer", "app"];
const EVERYWHERE = "*/";

export function Connect() {
  const [kind, setKind] = useState();
  const [appSetup, setAppSetup] = useState("app");
  const [account, setAccount] = useState("");
  const [pickedPlace, setPlace] = useState();
  const [showsOptions, setShowsOptions] = useState(false);
  const setup = kind === "app" ? appSetup : kind;
  const isDrive = DRIVE_SETUPS.includes(setup);
  const path = isDrive ? "/api/drives" : "/api/devices";
  const { data: places = [], error } = useQuery(
    () => request(path, { query: { account } }),
    [path, account],
  );
  const [place, hasBin] = places.find(([each]) => each === pickedPlace) ?? places[0] ?? ["", true];

  const submit = async ({ name, reuse }) => {
    try {
      const key = await request(path, { body: { name, account, place, reuse: Boolean(reuse) } });
      go("keys", key.accessKeyId, setup);
    } catch (failed) {
      if (failed.coded?.cause === "folder_in_use") setShowsOptions(true);
      throw failed;
    }
  };
  // The address has no query if `submit` has opened the key.
  const close = () => location.hash.includes("?") && go("keys");
  const kinds = Object.fromEntries(KINDS.map((each) => [each, [t(`devices.kind_${each}`)]]));
  const protocols = ["app", "webdav"].map((value) => ({
    value,
    text: t(`devices.protocol_${value}`),
  }));
  const placeText = (each) => (each === EVERYWHERE ? t("drives.everywhere") : sanitizeName(each));
  const placeOption = ([value, keepsVersions]) => ({
    value,
    text: placeText(value) + (keepsVersions ? "" : t("devices.no_bin")),
  });
  const chooseAccount = (name) => {
    setAccount(name);
    setPlace(undefined);
  };
  return html`<${FormDialog} title=${t("devices.connect")} action=${t("setup.next")} close=${close} submit=${submit}>
    <div class="tiles">
      <${Options} legend=${t("devices.kind")} name="kind" options=${kinds} value=${kind} setValue=${setKind} /></div>
    ${
      kind === "app" &&
      html`<${Choice} label=${t("devices.protocol")} name="protocol" options=${protocols}
      value=${appSetup} setValue=${setAppSetup} />`
    }
    <${Owner} account=${account} setAccount=${chooseAccount} />
    <${Field} label=${t("keys.name")} name="name" required autocomplete="off"
      hint=${kind && place && nameHint(isDrive, place)} />
    ${kind && !hasBin && html`<${Notice} kind="warn">${t(isDrive ? "drives.no_bin" : "devices.no_bin_warning")}<//>`}
    ${kind && !isDrive && html`<${LinkWarning} place=${place} />`}
    <${MoreOptions} isOpen=${showsOptions} setOpen=${setShowsOptions}>
      <${Choice} label=${t(isDrive ? "drives.place" : "devices.place")} name="place"
        options=${places.map(placeOption)} value=${place} setValue=${setPlace} />
      ${!isDrive && html`<${Check} label=${t("devices.reuse")} name="reuse" />`}<//>
    <${ErrorNotice} error=${error} /><//>`;
}

/** The choice of the place is folded away, so this says what the device can reach. */
function nameHint(isDrive, path) {
  if (path === EVERYWHERE) return t("drives.opens_all");
  const place = sanitizeName(path.replace(/\/$/, ""));
  return t(isDrive ? "drives.opens" : "devices.gets_folder", { place });
}

/** Warn if a share link would show the new folder to its visitors. */
function LinkWarning({ place }) {
  const { data: links = [], error } = useQuery(() => request("/api/links"), []);
  const isShown = links.some(
    ({ kind, bucket, file }) => kind === "folder" && place.startsWith(`${bucket}/${file}`),
  );
  if (!isShown) return html`<${ErrorNotice} error=${error} />`;
  const manage = html`<a href=${to("buckets", "links")}>${t("links.manage")}</a>`;
  return html`<${Notice} kind="warn" action=${manage}>${t("devices.under_link")}<//>`;
}

/** An administrator who has added people can connect their devices. */
function Owner({ account, setAccount }) {
  const people = useQuery(() => user.administrator && read("ListAccounts"), []).data || [];
  const others = people.filter(({ name, state }) => name !== user.name && state !== "disabled");
  if (!others.length) return null;
  return html`<${Choice} label=${t("devices.whose")} name="account" value=${account} setValue=${setAccount}
    before=${[{ value: "", text: t("devices.mine") }]}
    options=${others.map(({ name }) => ({ value: name, text: name }))} />`;
}
