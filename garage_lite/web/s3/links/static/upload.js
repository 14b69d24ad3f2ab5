// Sends the chosen or dropped files through an upload link, one at a time.
"use strict";
const list = document.querySelector("ul");
const summary = document.querySelector("[role=status]");
const texts = list.dataset;
let queue = Promise.resolve();
let [sent, total, skipped] = [0, 0, 0];

// What operating systems put in folders by themselves, as in the console's file-input.js.
const SYSTEM_FILE = /(^|\/)(\._[^/]*|\.DS_Store|\.localized|Icon\r|(eh)?thumbs\.db|desktop\.ini)$/i;

const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

/** Resolve to whether the file is stored, or reject with the reason for the user. */
function request(method, { file, token }, bar) {
  const access = new URLSearchParams(location.search).get("access") || "";
  const fields = { name: file.name, size: file.size, modified: file.lastModified, token, access };
  return new Promise((resolve, reject) => {
    const xhr = new XMLHttpRequest();
    xhr.open(method, `?${new URLSearchParams(fields)}`.replaceAll("+", "%20"));
    if (bar) xhr.upload.onprogress = (event) => (bar.value = event.loaded);
    xhr.onloadend = () => {
      if (![200, 208].includes(xhr.status))
        return reject(new Error(xhr.responseText || texts.interrupted));
      document.getElementById("room").textContent = xhr.responseText;
      resolve(xhr.status === 208);
    };
    xhr.send(bar ? file : null);
  });
}

async function send(item, bar) {
  const { file } = item;
  if (await request("GET", item)) return;
  // Browsers refuse to read a changed file, but would send a deleted one as empty.
  await (file.size ? file.slice(0, 1) : file).arrayBuffer().catch(() => {
    throw new Error(texts.unreadable);
  });
  await request("PUT", item, bar).catch(async (error) => {
    if (!(await request("GET", item).catch(() => false))) throw error;
  });
}

function enqueue(item, row) {
  const { name } = item.file;
  const show = (...status) => {
    row.replaceChildren(element("span", { textContent: name }), ...status);
    summary.textContent = `${texts.summary} ${sent} / ${total}`;
  };
  show(element("small", { textContent: texts.waiting }));
  queue = queue.then(async () => {
    const bar = element("progress", { max: item.file.size || 1, value: 0, ariaLabel: name });
    show(bar);
    try {
      await send(item, bar);
      sent += 1;
      show(element("small", { className: "sent", textContent: texts.sent }));
    } catch (error) {
      list.prepend(row);
      show(
        element("button", { textContent: texts.retry, onclick: () => enqueue(item, row) }),
        element("p", { className: "error", role: "alert", textContent: error.message }),
      );
    }
  });
}

/** Leave out system files and say so. A file that is chosen alone is always wanted. */
function add(files) {
  for (const file of files) {
    if (files.length > 1 && SYSTEM_FILE.test(file.name)) {
      document.getElementById("skipped").textContent = `${texts.skipped} ${++skipped}`;
      continue;
    }
    total += 1;
    enqueue({ file, token: Math.random() }, list.appendChild(element("li")));
  }
}

document.querySelector("input").addEventListener("change", ({ target }) => {
  add(target.files);
  target.value = "";
});
addEventListener("dragover", (event) => event.preventDefault());
addEventListener("drop", (event) => {
  event.preventDefault();
  const items = [...event.dataTransfer.items].filter(({ kind }) => kind === "file");
  // A sandboxed page can't read what is in a folder.
  const isFolder = (item) => item.webkitGetAsEntry()?.isDirectory;
  add(items.flatMap((item) => (isFolder(item) ? [] : item.getAsFile())));
  for (const item of items.filter(isFolder))
    list.prepend(element("li", { textContent: `${item.getAsFile().name}: ${texts.folder}` }));
});
