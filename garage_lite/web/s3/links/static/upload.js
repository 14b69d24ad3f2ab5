// Sends the chosen or dropped files through an upload link, one at a time.
"use strict";
const list = document.querySelector("ul");
const texts = list.dataset;
let queue = Promise.resolve();
let skipped = 0;

// What operating systems put in folders by themselves, as in the console's file-input.js.
const SYSTEM_FILE = /(^|\/)(\._[^/]*|\.DS_Store|\.localized|Icon\r|(eh)?thumbs\.db|desktop\.ini)$/i;

const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

/** Resolve to the link's remaining room, or reject with the reason for the user. */
function request(method, file, bar) {
  const access = new URLSearchParams(location.search).get("access") || "";
  const fields = { name: file.name, size: file.size, modified: file.lastModified, access };
  const query = Object.entries(fields).map(
    ([name, value]) => `${name}=${encodeURIComponent(value)}`,
  );
  return new Promise((resolve, reject) => {
    const xhr = new XMLHttpRequest();
    xhr.open(method, `?${query.join("&")}`);
    if (bar)
      xhr.upload.onprogress = (event) => {
        bar.value = event.loaded;
      };
    xhr.onloadend = () =>
      xhr.status === 200
        ? resolve(xhr.responseText)
        : reject(new Error(xhr.responseText || texts.interrupted));
    xhr.send(bar ? file : null);
  });
}

function enqueue(file, row) {
  const show = (...status) => {
    row.replaceChildren(element("span", { textContent: file.name }), ...status);
    document.querySelector("[role=status]").textContent =
      `${texts.summary} ${list.querySelectorAll(".sent").length} / ${list.children.length}`;
  };
  show(element("small", { textContent: texts.waiting }));
  queue = queue.then(async () => {
    const bar = element("progress", { max: file.size || 1, value: 0, ariaLabel: file.name });
    show(bar);
    try {
      await request("GET", file);
      document.getElementById("room").textContent = await request("PUT", file, bar);
      show(element("small", { className: "sent", textContent: texts.sent }));
    } catch (error) {
      show(
        element("button", { textContent: texts.retry, onclick: () => enqueue(file, row) }),
        element("p", { className: "error", role: "alert", textContent: error.message }),
      );
    }
  });
}

/** Leave out system files and say so. A file that is chosen alone is always wanted. */
function add(files) {
  for (const file of files) {
    if (files.length > 1 && SYSTEM_FILE.test(file.name))
      document.getElementById("skipped").textContent = `${texts.skipped} ${++skipped}`;
    else enqueue(file, list.appendChild(element("li")));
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
  const folders = items.filter((item) => item.webkitGetAsEntry()?.isDirectory);
  add(items.filter((item) => !folders.includes(item)).map((item) => item.getAsFile()));
  if (folders.length)
    document.getElementById("skipped").append(element("div", { textContent: texts.folder }));
});
