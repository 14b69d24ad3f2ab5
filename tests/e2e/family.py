"""The files of a family, for the manual's screenshots and for tests that need a usual folder."""

import random
from base64 import b64decode

_LANDSCAPE = """async ([seed, width, height]) => {
  const skies = [
    ["#3f7fcf", "#fbdcb0", "#24553f"], ["#23306b", "#fb8a55", "#201a30"],
    ["#62aeea", "#e6f3fb", "#3f7d38"], ["#5d4088", "#ffbb9c", "#332a48"],
    ["#1f93cc", "#d2f3f6", "#b8935a"], ["#7fa7c9", "#f4f7fa", "#44606e"],
  ];
  const [top, horizon, land] = skies[seed % skies.length];
  let state = seed * 7919 + 104729;
  const random = () => (state = (state * 48271) % 2147483647) / 2147483647;
  const context = new OffscreenCanvas(width, height).getContext("2d");
  const sky = context.createLinearGradient(0, 0, 0, height * 0.7);
  sky.addColorStop(0, top);
  sky.addColorStop(1, horizon);
  context.fillStyle = sky;
  context.fillRect(0, 0, width, height);
  context.fillStyle = "#fff6dc";
  context.arc(width * (0.2 + random() * 0.6), height * (0.18 + random() * 0.2), 70, 0, 7);
  context.fill();
  context.fillStyle = land;
  for (const [level, opacity] of [[0.55, 0.3], [0.67, 0.5], [0.8, 1]]) {
    const waves = [1, 2, 5, 11].map((n) => [n * (2 + random() * 2), random() * 7, 0.05 / n]);
    const rise = (x) => waves.reduce((sum, [n, at, high]) => sum + high * Math.sin(n * x + at), 0);
    context.globalAlpha = opacity;
    context.beginPath();
    for (let x = 0; x <= width; x += 4) context.lineTo(x, height * (level + rise(x / width)));
    context.lineTo(width, height);
    context.lineTo(0, height);
    context.fill();
  }
  const reader = new FileReader();
  reader.readAsDataURL(await context.canvas.convertToBlob({ type: "image/jpeg", quality: 0.95 }));
  await new Promise((resolve) => (reader.onload = resolve));
  return reader.result.split(",")[1];
}"""
_SHAPES = [(1600, 1068), (1600, 1200), (1200, 1600), (1600, 1068), (1400, 1400)]

DOCUMENTS = {
    "Budget 2027.xlsx": 30_400,
    "Christmas menu.pdf": 131_000,
    "Documents/Insurance.pdf": 412_000,
    "Documents/Letter to the school.docx": 18_700,
    "Documents/Tax return 2025.pdf": 1_340_000,
    "Music/Piano lesson.mp3": 3_900_000,
    "Recipes.txt": 5_300,
    "School project.pptx": 2_150_000,
}
PDF = b"""%PDF-1.1
1 0 obj <</Type/Catalog/Pages 2 0 R>> endobj
2 0 obj <</Type/Pages/Kids[3 0 R]/Count 1>> endobj
3 0 obj <</Type/Page/Parent 2 0 R/MediaBox[0 0 300 200]/Contents 4 0 R
/Resources<</Font<</F<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>>> endobj
4 0 obj <</Length 39>> stream
BT /F 24 Tf 50 99 Td (Tax return) Tj ET
endstream endobj
trailer <</Root 1 0 R>>
%%EOF
"""
ALBUM = "Photos/Brittany 2026/"
PHOTOS = ["Beach.jpg", *(f"{ALBUM}IMG_{4100 + number}.jpg" for number in range(18))]


def document(name):
    """Return bytes that stand in for one of DOCUMENTS."""
    return random.Random(name).randbytes(DOCUMENTS[name])


def landscape(page, number):
    """Return a JPEG of hills below a sky, which the browser paints."""
    return b64decode(page.evaluate(_LANDSCAPE, [number, *_SHAPES[number % len(_SHAPES)]]))


def family_files(page):
    """Return the content of all DOCUMENTS and PHOTOS by name."""
    photos = {name: landscape(page, number) for number, name in enumerate(PHOTOS)}
    return {name: document(name) for name in DOCUMENTS} | photos
