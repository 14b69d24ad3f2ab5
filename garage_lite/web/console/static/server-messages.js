// Translates the server's English messages with a catalog. web/server_messages.py describes the
// catalog and applies the same rules to server-rendered pages and alerts.

const CHARACTERS_MAX = 1500;
const PLACEHOLDER = /\{[*1]?\}/g;
const VALUES = { "{}": "(.*?)", "{*}": "(.*?)", "{1}": "(\\S+)" };
/** A value at the start of a message must not include a preceding sentence or clause. */
const FIRST_VALUE = "((?:(?![.:] ).)*?)";

const escaped = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

/** Return a function that translates a message. `catalog` lists [English, translation] pairs. */
export function translator(catalog) {
  const entries = catalog.map(([english, translation]) => {
    const literals = english.split("{}");
    const pattern = (translation.match(PLACEHOLDER) ?? []).reduce((before, kind, index) =>
      before + (before || kind !== "{}" ? VALUES[kind] : FIRST_VALUE) + escaped(literals[index + 1]), escaped(literals[0]));
    return { literals, translation, pattern: new RegExp(`^${pattern}$`, "s") };
  });

  function lookUp(text) {
    for (const { literals, translation, pattern } of entries) {
      const values = literals.every((literal) => text.includes(literal)) && pattern.exec(text)?.slice(1);
      if (values) return translation.replace(PLACEHOLDER, (kind) => (kind === "{*}" ? translate(values.shift()) : values.shift()));
    }
    return null;
  }

  function translate(message) {
    const text = message.trim().replace(/\.$/, "");
    return text ? message.replace(text, () => lookUp(text) ?? inParts(text)) : message;
  }

  /** Translate a list, or the longest known run of sentences or clauses and then the rest. */
  function inParts(text) {
    const items = text.includes(", ") ? text.split(", ").map(lookUp) : [null];
    if (!items.includes(null)) return items.join(", ");
    const breaks = [...text.matchAll(/[.:] /g)];
    for (const each of [...breaks].reverse()) {
      const head = lookUp(text.slice(0, each.index));
      if (head !== null || each === breaks[0]) return (head ?? text.slice(0, each.index)) + each[0] + translate(text.slice(each.index + 2));
    }
    return text;
  }

  return (message) => (message.length > CHARACTERS_MAX ? message : translate(message));
}
