// Replaces the stand-in on the page of one file with its photo, video or PDF. If the browser can't
// show the file, the stand-in remains. single.py renders it.
"use strict";
const preview = document.querySelector(".preview");
const { kind, source, thumbnail, converted } = preview.dataset;
const fileName = document.querySelector("h1").textContent;
const standIn = [...preview.children];

const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

/** Resolve to an image once it has loaded, or to null if it can't be decoded. */
const loadImage = (src) =>
  new Promise((resolve) => {
    const image = element("img", { src, alt: fileName });
    image.onload = () => resolve(image);
    image.onerror = () => resolve(null);
  });

async function showStandIn() {
  preview.replaceChildren(...standIn);
  preview.querySelector("p").hidden = false;
  const made = !thumbnail && converted && (await loadImage(converted));
  if (made) preview.prepend(made);
}

async function showImage() {
  const image = await loadImage(source);
  if (!image) return showStandIn();
  const link = element("a", { href: source });
  link.append(image);
  return preview.replaceChildren(link);
}

/** The player appears at once, because a phone may load nothing until its button is pressed. */
function showVideo() {
  const video = element("video", { controls: true, playsInline: true, preload: "metadata" });
  video.ariaLabel = fileName;
  if (thumbnail) video.poster = thumbnail;
  video.onerror = showStandIn;
  // Without a decoder for the picture, a browser would play only the sound.
  video.onloadedmetadata = () => video.videoWidth || showStandIn();
  video.src = source;
  preview.replaceChildren(video);
}

/** In a frame, a phone would download the PDF or show only its first page. It keeps the link. */
function showPdf() {
  if (!navigator.pdfViewerEnabled || matchMedia("(pointer: coarse)").matches) return;
  preview.replaceChildren(element("iframe", { src: `${source}#navpanes=0`, title: fileName }));
}

({ image: showImage, video: showVideo, pdf: showPdf })[kind]();
