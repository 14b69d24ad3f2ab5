// Reads the small preview that cameras embed in a JPEG file's Exif segment, with a few short ranges.

/** The least that one request reads. The first request usually holds all the tags. */
const RANGE_BYTES = 4096;
/** A segment has at most 64 KiB, and only short ones come before that of Exif. */
const HEAD_BYTES = 68 * 1024;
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

/** Return a function that reads from the start of a file, and reuses the range that it read last. */
function readerOf(url, signal) {
  let [from, bytes] = [0, new ArrayBuffer(0)];
  return async (start, length) => {
    if (start + length > HEAD_BYTES) throw new RangeError("outside the Exif segment");
    if (start < from || start + length > from + bytes.byteLength) {
      const headers = { Range: `bytes=${start}-${start + Math.max(length, RANGE_BYTES) - 1}` };
      const response = await fetch(url, { headers, signal });
      if (response.status !== 206) {
        await response.body?.cancel(); // A proxy may have answered with the whole file.
        throw new RangeError(`status ${response.status}`);
      }
      [from, bytes] = [start, await response.arrayBuffer()];
    }
    return new DataView(bytes, start - from, length);
  };
}

/**
 * Return {length, matrix, load} for the JPEG file at `url`, or null if it has no intact preview.
 * `load()` downloads the preview's `length` bytes as a Blob.
 */
export async function findPreview(url, signal) {
  const read = readerOf(url, signal);
  try {
    if ((await read(0, 2)).getUint16(0) !== 0xffd8) return null;
    for (let at = 2, segments = 0; segments < 4; segments++) {
      const head = await read(at, 8);
      if (head.getUint16(0) < 0xffe0) break;
      if (head.getUint16(0) === 0xffe1 && head.getUint32(4) === 0x45786966)
        return await previewIn((start, length) => read(at + 10 + start, length));
      at += 2 + head.getUint16(2);
    }
  } catch (error) {
    if (!(error instanceof RangeError)) throw error; // An offset points outside the data.
  }
  return null;
}

/** The first directory of tags describes the photo, and the second its preview. */
async function previewIn(read) {
  const header = await read(0, 8);
  const isLittle = header.getUint8(0) === 0x49;
  const directory = async (start) => {
    const end = 12 * (await read(start, 2)).getUint16(0, isLittle);
    const view = await read(start + 2, end + 4);
    const short = (at) => view.getUint16(at, isLittle);
    const long = (at) => view.getUint32(at, isLittle);
    const tags = {};
    for (let at = 0; at < end; at += 12)
      tags[short(at)] = (short(at + 2) === 3 ? short : long)(at + 8);
    return { tags, next: long(end) };
  };
  const photo = await directory(header.getUint32(4, isLittle));
  if (!photo.next) return null;
  const { [PREVIEW_START]: start, [PREVIEW_LENGTH]: length } = (await directory(photo.next)).tags;
  if (!start || !length || start + length > HEAD_BYTES) return null;
  return {
    length,
    matrix: MATRICES[photo.tags[ORIENTATION] - 1],
    load: async () => new Blob([await read(start, length)], { type: "image/jpeg" }),
  };
}
