// What is said, in the reader's language: texts by key, numbers, sizes and times by its habits.
//
// Texts come from locales/<language>/*.json, merged by the server. `{name}` is filled in. Where a
// number `n` decides between forms, they are the keys `key.one` and `key.other`.

export const LANGUAGES = { en: "English", fr: "Français" };
const COOKIE = "gl_lang";

let texts = {};
let language = "en";
let plural = new Intl.PluralRules(language);

/** The language to begin with: the one chosen, else the first of the browser's that there is. */
export function preferredLanguage() {
  const chosen = document.cookie.match(/(?:^|; )gl_lang=([a-z]+)/)?.[1];
  const wanted = [chosen, ...navigator.languages.map((name) => name.slice(0, 2))];
  return wanted.find((name) => Object.hasOwn(LANGUAGES, name)) ?? "en";
}

/** Remember a language for this browser; pages that the server writes follow it too. */
export function chooseLanguage(name) {
  document.cookie = `${COOKIE}=${name}; Path=/; Max-Age=31536000; SameSite=Strict`;
}

export const currentLanguage = () => language;

/** Speak `name` from now on. */
export async function loadTexts(name) {
  const response = await fetch(`/static/texts/${name}.json`);
  if (!response.ok) throw new Error(`no texts: ${response.status}`);
  texts = await response.json();
  language = name;
  plural = new Intl.PluralRules(name);
  document.documentElement.lang = name;
}

/** Whether there is a text for `key`. */
export const hasText = (key) => Object.hasOwn(texts, key) || Object.hasOwn(texts, `${key}.other`);

/** The text of `key` with `values` filled in; numbers are written as the language does. */
export function t(key, values = {}) {
  const form = Object.hasOwn(texts, `${key}.other`) ? pluralKey(key, values.n) : key;
  const text = texts[form];
  if (text === undefined) throw new Error(`there is no text ${key}`);
  return text.replace(/\{(\w+)\}/g, (whole, name) => {
    const value = values[name];
    return value === undefined ? whole : typeof value === "number" ? number(value) : String(value);
  });
}

function pluralKey(key, n) {
  const form = `${key}.${plural.select(n)}`;
  return Object.hasOwn(texts, form) ? form : `${key}.other`;
}

/** A name that somebody else chose, as it is: characters that would turn the order of the others
 * around ("exe.png" for "gnp.exe"), or that can't be seen, show as a box. */
export const sanitizeName = (name) =>
  name.replace(/[\u0000-\u001f\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, "\u25a1");

/** Formats by language and options: to make one takes longer than to write a hundred numbers. */
const formats = new Map();

function formatOf(Kind, options) {
  const name = `${Kind.name} ${language} ${Object.values(options)}`;
  if (!formats.has(name)) formats.set(name, new Kind(language, options));
  return formats.get(name);
}

export const number = (value, digits = 0) =>
  formatOf(Intl.NumberFormat, { maximumFractionDigits: digits }).format(value);

export const percent = (share) =>
  new Intl.NumberFormat(language, { style: "percent", maximumFractionDigits: share < 0.1 ? 1 : 0 }).format(share);

const SIZES = {
  en: ["bytes", "kB", "MB", "GB", "TB", "PB"],
  fr: ["octets", "ko", "Mo", "Go", "To", "Po"],
};

/** A size in decimal units, as disks are sold: 1.5 GB. */
export function bytes(value) {
  let unit = 0;
  while (unit < 5 && value >= 999.5) {
    value /= 1000;
    unit += 1;
  }
  const digits = unit === 0 || value >= 99.95 ? 0 : value >= 9.995 ? 1 : 2;
  return `${number(value, digits)}\u00a0${SIZES[language][unit]}`;
}

export const rate = (perSecond) => `${bytes(perSecond)}/s`;

/** A date with its time, in the reader's time zone. */
export const dateTime = (when) =>
  formatOf(Intl.DateTimeFormat, { dateStyle: "medium", timeStyle: "short" }).format(new Date(when));

export const date = (when) =>
  new Intl.DateTimeFormat(language, { dateStyle: "medium" }).format(new Date(when));

export const clock = (when) =>
  new Intl.DateTimeFormat(language, { timeStyle: "short" }).format(new Date(when));

const SPANS = [["year", 31536000], ["month", 2592000], ["day", 86400], ["hour", 3600], ["minute", 60]];

/** How long ago, or in how long: "3 minutes ago", "in 2 days". `seconds` is negative for the past. */
export function relative(seconds) {
  const [unit, size] = SPANS.find(([, size]) => Math.abs(seconds) >= size) ?? ["second", 1];
  return new Intl.RelativeTimeFormat(language, { numeric: "auto" }).format(Math.round(seconds / size), unit);
}

/** A length of time in its two greatest units: "2 days, 3 hours". */
export function duration(seconds) {
  const parts = [];
  for (const [unit, size] of [...SPANS.slice(2), ["second", 1]]) {
    const count = Math.floor(seconds / size);
    if (count && parts.length < 2) {
      parts.push(t(`time.${unit}`, { n: count }));
      seconds -= count * size;
    } else if (parts.length) break;
  }
  return parts.join(", ") || t("time.moment");
}

/** How long something will take, as far as that can be known: "12 minutes". */
export const inMinutes = (seconds) => duration(Math.ceil(seconds / 60) * 60);
