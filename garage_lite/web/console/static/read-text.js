// Reads a file as text. Unlike `Blob.text`, a FileReader honours the byte order mark of UTF-16.

/** Return the text of a Blob. Bytes that are not UTF-8 become U+FFFD. */
export function readText(blob) {
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(reader.result);
    reader.onerror = () => reject(reader.error);
    reader.readAsText(blob, "utf-8");
  });
}
