// Decodes the start of a file as text in the encoding that it appears to have.

/** Control characters that text files do not contain. */
const BINARY = /[\0-\x08\x0e-\x19\x1c-\x1f]/;

function utf16Of(bytes) {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  if (bytes[0] === 0xfe && bytes[1] === 0xff) return "utf-16be";
  // Without a byte order mark, Latin text has a zero in every other byte.
  const start = bytes.subarray(0, 512);
  const zeros = [0, 1].map(
    (odd) => start.filter((byte, at) => byte === 0 && at % 2 === odd).length,
  );
  if (zeros[1] > start.length / 4 && !zeros[0]) return "utf-16le";
  return zeros[0] > start.length / 4 && !zeros[1] ? "utf-16be" : null;
}

/** Return the text, or null for binary content. If `isCut`, the last character may be incomplete. */
export function decodeText(bytes, isCut) {
  let text;
  try {
    text = new TextDecoder(utf16Of(bytes) ?? "utf-8", { fatal: true }).decode(bytes, {
      stream: isCut,
    });
  } catch {
    text = new TextDecoder("windows-1252").decode(bytes);
  }
  return BINARY.test(text.slice(0, 4096)) ? null : text;
}
