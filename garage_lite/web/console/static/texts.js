// Translations, and locale-aware formatting of numbers, sizes and times.
//
// The server merges the texts from locales/<language>/*.json. `{name}` is a placeholder. A text
// that depends on a number `n` has the plural suffixes `.one` and `.other`. The values `why`,
// `reason` and `message` are messages of the server, and are translated too.

export const LANGUAGES = { en: "English", fr: "Français" };
const COOKIE = "gl_lang";

let texts = {};
let language = "en";
let plural = new Intl.PluralRules(language);

/** Return the language that the user chose, or else the browser's first supported language. */
export function preferredLanguage() {
  const chosen = document.cookie.match(/(?:^|; )gl_lang=([a-z]+)/)?.[1];
  const wanted = [chosen, ...navigator.languages.map((name) => name.slice(0, 2))];
  return wanted.find((name) => Object.hasOwn(LANGUAGES, name)) ?? "en";
}

/** Store the language in a cookie. Server-rendered pages use it too. */
export function chooseLanguage(name) {
  document.cookie = `${COOKIE}=${name}; Path=/; Max-Age=31536000; SameSite=Strict`;
}

export const currentLanguage = () => language;

/** Load the texts of the language `name` and use them from now on. */
export async function loadTexts(name) {
  texts = await fetchTexts(name);
  language = name;
  plural = new Intl.PluralRules(name);
  document.documentElement.lang = name;
}

let hasPanelTexts = false;

/** Add the texts that only the panels other than the overview use. */
export async function loadPanelTexts() {
  if (hasPanelTexts) return;
  Object.assign(texts, await fetchTexts(`${language}-panels`));
  hasPanelTexts = true;
}

const TRANSLATIONS_MAX = 5000;
/** The server's messages in the user's language, by their English text. The newest come last. */
const translations = new Map();

/** Keep the translations that came with a response. */
export function addTranslations(added) {
  for (const [english, translated] of Object.entries(added)) {
    translations.delete(english);
    translations.set(english, translated);
    if (translations.size > TRANSLATIONS_MAX) translations.delete(translations.keys().next().value);
  }
}

const QUOTES = { en: "“$1”", fr: "«\u00a0$1\u00a0»" };
const END_TIME = /( until | jusqu’au )(\d{4}-\d\d-\d\dT[\d:.]+Z)/g;

/**
 * Return a message of the server, such as an error, in the user's language and time zone. It must
 * be exactly as it was in the response, because the server has translated it (web/server_messages.py).
 */
export const serverText = (message) => (translations.get(message) ?? message)
  .replace(/`(garage-lite [^`]*|[\w.*-]+)`/g, QUOTES[language])
  .replace(END_TIME, (whole, until, time) => (Number.isNaN(Date.parse(time)) ? whole : until + dateTime(time)));

async function fetchTexts(name) {
  const response = await fetch(`/static/texts/${name}.json`);
  if (!response.ok) throw new Error(`no texts: ${response.status}`);
  return response.json();
}

/** Return whether there is a text for `key`. */
export const hasText = (key) => Object.hasOwn(texts, key) || Object.hasOwn(texts, `${key}.other`);

/** Return the text for `key` with `values` filled in. Numbers are formatted for the language. */
export function t(key, values = {}) {
  const form = Object.hasOwn(texts, `${key}.other`) ? pluralKey(key, values.n) : key;
  const text = texts[form];
  if (text === undefined) throw new Error(`there is no text ${key}`);
  return fill(text, values);
}

function fill(text, values) {
  return text.replace(/\{(\w+)\}/g, (whole, name) => {
    const value = values[name];
    if (value === undefined) return whole;
    if (typeof value === "number") return number(value, 2);
    return ["why", "reason", "message"].includes(name) ? serverText(String(value)) : String(value);
  });
}

function pluralKey(key, n) {
  const form = `${key}.${plural.select(n)}`;
  return Object.hasOwn(texts, form) ? form : `${key}.other`;
}

/**
 * Make an untrusted name safe to display. Invisible characters and bidirectional controls, which
 * can make "gnp.exe" look like "exe.png", are replaced with a box.
 */
export const sanitizeName = (name) =>
  name.replace(/[\u0000-\u001f\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, "\u25a1");

/** Formatters by language and options. Creating one is slower than formatting a hundred numbers. */
const formats = new Map();

/** The browser's variant of the language, such as en-GB. */
export const locale = () => navigator.languages.find((name) => /^..-[A-Z]{2}$/.test(name) && name.startsWith(language)) ?? language;

function formatOf(Kind, options) {
  const name = `${Kind.name} ${language} ${Object.values(options)}`;
  if (!formats.has(name)) formats.set(name, new Kind(locale(), options));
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

/** Format a size in decimal units, as disk vendors do: "1.5 GB". */
export function bytes(value) {
  let unit = 0;
  while (unit < 5 && value >= 999.5) {
    value /= 1000;
    unit += 1;
  }
  const digits = unit === 0 || value >= 99.95 ? 0 : value >= 9.995 ? 1 : 2;
  const name = SIZES[language][unit];
  const isSingular = unit === 0 && plural.select(Math.round(value)) === "one";
  return `${number(value, digits)}\u00a0${isSingular ? name.slice(0, -1) : name}`;
}

export const rate = (perSecond) => `${bytes(perSecond)}/s`;

/** Format a date and time in the user's time zone. */
export const dateTime = (when, timeStyle = "short") =>
  formatOf(Intl.DateTimeFormat, { dateStyle: "medium", timeStyle }).format(new Date(when));

export const date = (when) =>
  new Intl.DateTimeFormat(locale(), { dateStyle: "medium" }).format(new Date(when));

export const clock = (when) =>
  new Intl.DateTimeFormat(locale(), { timeStyle: "short" }).format(new Date(when));

const SPANS = [["year", 31536000], ["month", 2592000], ["day", 86400], ["hour", 3600], ["minute", 60]];

/** Format a relative time: "3 minutes ago", "in 2 days". `seconds` is negative for the past. */
export function relative(seconds) {
  const [unit, size] = SPANS.find(([, size]) => Math.abs(seconds) >= size) ?? ["second", 1];
  return new Intl.RelativeTimeFormat(language, { numeric: "auto" }).format(Math.round(seconds / size), unit);
}

/** Format a duration in its two largest units: "2 days, 3 hours". */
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

/** Format an estimated duration, rounded up to whole minutes: "12 minutes". */
export const inMinutes = (seconds) => duration(Math.ceil(seconds / 60) * 60);

/** Format the end of an estimated span. From two days on, the time of day would be a guess. */
export const expectedEnd = (seconds) => (seconds < 2 * 86400 ? dateTime : date)(Date.now() + seconds * 1000);
