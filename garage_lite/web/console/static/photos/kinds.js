// Which files are photos and videos. web/s3/links/media.py has the same rules.

const IMAGE = /\.(png|jpe?g|jfif|gif|webp|avif|bmp|hei[cf])$/i;
const VIDEO = /\.(mp4|m4v|webm|ogv|mov)$/i;
// What operating systems put in folders by themselves. The page of an upload link has a copy.
const SYSTEM_FILE = /(^|\/)(\._[^/]*|\.DS_Store|\.localized|Icon\r|(eh)?thumbs\.db|desktop\.ini)$/i;

/** An image of up to this size serves as its own thumbnail. */
const SMALL_BYTES = 24 * 1024;

/** Whether macOS or Windows put this file in a folder. `._IMG_1.JPG` holds attributes, no image. */
export const isSystemFile = (key) => SYSTEM_FILE.test(key);

/** Few browsers decode this format. The preview that an iPhone embeds in it needs the same decoder. */
export const isHeic = (key) => /\.hei[cf]$/i.test(key);

/** Return "image" or "video" for a file that the viewer shows, and otherwise null. */
export function mediaKind({ key, size }) {
  if (!size || isSystemFile(key)) return null;
  return IMAGE.test(key) ? "image" : VIDEO.test(key) ? "video" : null;
}

export const needsThumbnail = (file) =>
  mediaKind(file) && (file.size > SMALL_BYTES || VIDEO.test(file.key) || isHeic(file.key));
