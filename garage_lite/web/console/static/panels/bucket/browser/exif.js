// Finds the small preview that cameras embed in a JPEG file's Exif segment.

/** A segment has at most 64 KiB, and only short ones come before that of Exif. */
export const HEAD_BYTES = 68 * 1024;
const [ORIENTATION, PREVIEW_START, PREVIEW_LENGTH] = [0x112, 0x201, 0x202];
/** For each orientation from 1 to 8, the matrix that turns the stored image upright. */
const MATRICES = [
  [1, 0, 0, 1],
  [-1, 0, 0, 1],
  [-1, 0, 0, -1],
  [1, 0, 0, -1],
  [0, 1, 1, 0],
  [0, 1, -1, 0],
  [0, -1, -1, 0],
  [0, -1, 1, 0],
];

/** Return {blob, matrix} for the start of a file, or null if it has no intact preview. */
export function embeddedPreview(buffer) {
  const file = new DataView(buffer);
  try {
    if (file.getUint16(0) !== 0xffd8) return null;
    for (let at = 2; file.getUint16(at) >= 0xffe0; at += 2 + file.getUint16(at + 2)) {
      if (file.getUint16(at) === 0xffe1 && file.getUint32(at + 4) === 0x45786966)
        return previewIn(new DataView(buffer, at + 10));
    }
  } catch (error) {
    if (!(error instanceof RangeError)) throw error; // An offset points outside the data.
  }
  return null;
}

/** The first directory of tags describes the photo, and the second its preview. */
function previewIn(tiff) {
  const isLittle = tiff.getUint8(0) === 0x49;
  const [short, long] = [
    (at) => tiff.getUint16(at, isLittle),
    (at) => tiff.getUint32(at, isLittle),
  ];
  const directory = (start) => {
    const tags = {};
    const end = start + 2 + 12 * short(start);
    for (let at = start + 2; at < end; at += 12)
      tags[short(at)] = (short(at + 2) === 3 ? short : long)(at + 8);
    return { tags, next: long(end) };
  };
  const photo = directory(long(4));
  const { [PREVIEW_START]: start, [PREVIEW_LENGTH]: length } = photo.next
    ? directory(photo.next).tags
    : {};
  if (!start || !length) return null;
  return {
    blob: new Blob([new Uint8Array(tiff.buffer, tiff.byteOffset + start, length)]),
    matrix: MATRICES[photo.tags[ORIENTATION] - 1],
  };
}
