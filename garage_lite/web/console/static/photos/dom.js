// Creates elements and loads style sheets without the view library, which links do not use.

export const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

export function withUrl(blob, use) {
  const url = URL.createObjectURL(blob);
  return use(url).finally(() => URL.revokeObjectURL(url));
}

const styles = new Map();

/** Add a style sheet to the page, once. `path` is relative to this module. */
export function loadStyle(path) {
  const load = (resolve, reject) => {
    const nonce = document.querySelector("script[nonce]")?.nonce ?? "";
    const href = new URL(path, import.meta.url);
    const link = element("link", { rel: "stylesheet", nonce, href, onload: resolve });
    link.onerror = () => {
      link.remove();
      styles.delete(path);
      reject(new Error(`${path} could not be loaded`));
    };
    document.head.append(link);
  };
  if (!styles.has(path)) styles.set(path, new Promise(load));
  return styles.get(path);
}
