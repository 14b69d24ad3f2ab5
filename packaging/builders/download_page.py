"""Writes a release's index.html, because many static web servers don't list a folder.

The notes of a GitHub Release have the same content.
"""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import Final
from urllib.parse import quote

from builders import changelog, licences, repository
from image import imager
from image.boards import IMAGES

MACHINES: Final = {
    "pi5": "Raspberry Pi 5",
    "arm64": "Raspberry Pi 3, 4, 400 or Zero 2 W",
    "armhf": "Raspberry Pi 2",
    "amd64": "64-bit PC or laptop",
}
ADVICE: Final = {
    "pi5": "The image is not for the Pi 500 or a Compute Module.",
    "arm64": "A Zero 2 W has little memory, and some of these boards need a USB network adapter.",
}
"""What to know before choosing an image."""
PRODUCTS: Final = {
    ".img.xz": "Image to flash, for a new box",
    ".deb.update": "Update for a flashed box or the package",
    ".deb": "Package for Debian 12 or 13",
    "": "Single file for Linux",
    ".update": "Update for the single file",
    ".oci.tar": "Container image",
    "-nonroot.oci.tar": "Container image that never runs as root",
}
"""By what follows the architecture in the file's name."""
IMAGER: Final = """\
<h2>Raspberry Pi Imager</h2>
<p>Raspberry Pi Imager offers the images itself if you give it this repository: <code>{}</code></p>
"""
CONTAINER: Final = """\
<h2>Container registry</h2>
<p>For all three architectures: <code>docker pull {image}:{version}-nonroot</code></p>
<p>In place of MinIO or Garage, use the tag <code>{version}</code>.</p>
"""
EARLIER: Final = """\
<h2>Earlier versions</h2>
<p>If an old node refuses the newest version, install these first, from the top. Automatic updates
do that by themselves.</p>
<ul>
{}</ul>
"""
PAGE: Final = """\
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Garage Lite {version}</title>
<style>
body {{ font: 1rem/1.6 system-ui, sans-serif; max-width: 42rem; margin: auto; padding: 1rem;
  overflow-wrap: anywhere }}
</style>
<h1>Garage Lite {version}</h1>
<p>Write your machine's image to a card or USB stick with Raspberry Pi Imager. Connect the machine
to your router, start it, and open <code>http://garage.local/</code>. The manual is at
<code>http://garage.local/manual/</code>.</p>
<p><strong>No real board or PC has been tested yet,</strong> only emulators.</p>
<h2>What is new</h2>
{changes}
<p>If you skip a version, also read its section in <a href="{changelog}">the changelog</a>.</p>
{machines}
<h2>Other files</h2>
<p>Garage Lite is licensed under {licence}. Its source is in the <code>.tar.gz</code> file.
<code>SHA256SUMS</code> is signed with <a href="{keyring}">this GnuPG key</a>.</p>
<ul>
<li><a href="SHA256SUMS">SHA256SUMS</a> and <a href="SHA256SUMS.asc">its signature</a>
{others}</ul>
"""


def write(folder: Path, version: str, url: str, earlier: Sequence[Path] = ()) -> None:
    """Link every file in the folder, and the checksums, which are written afterwards. `earlier`
    are the files of earlier releases."""
    others = sorted(path for path in folder.iterdir() if path.is_file() and path not in earlier)
    machines = IMAGER.format(escape(url + imager.NAME)) if (folder / imager.NAME).exists() else ""
    for image, machine in MACHINES.items():
        arch = IMAGES[image]
        if image != arch and not any(folder.glob(f"*{image}.img.xz")):
            continue  # It would only repeat the files of its architecture.
        products = {
            path: label
            for end, label in PRODUCTS.items()
            for path in folder.glob(f"*{image if end == '.img.xz' else arch}{end}")
        }
        products = {path: label for path, label in products.items() if path not in earlier}
        if products:
            items = "".join(_item(path, label) for path, label in products.items())
            machines += f"<h2>{machine} ({arch})</h2>\n<ul>\n{items}</ul>\n"
            if image in ADVICE:
                machines += f"<p>{ADVICE[image]}</p>\n"
            others = [path for path in others if path not in products]
    if earlier:
        machines += EARLIER.format("".join(_item(path, path.name) for path in earlier))
    page = PAGE.format(
        version=escape(version),
        machines=machines,
        changes=changelog.as_html(version),
        changelog=changelog.NAME,
        licence=licences.OWN,
        keyring=repository.KEYRING,
        others="".join(
            _item(path, path.name)
            for path in others
            if path.name not in (repository.KEYRING, changelog.NAME)
        ),
    )
    (folder / "index.html").write_text(page, "utf-8")


def as_notes(folder: Path, url: str, version: str, image: str) -> str:
    """Return what follows the title of the folder's page, with links to the files below `url`.

    `image` is the container image's name in a registry, or "" if it is in none.
    """
    content = (folder / "index.html").read_text("utf-8").partition("</h1>\n")[2]
    if image:
        pull = CONTAINER.format(image=escape(image), version=escape(version))
        content = content.replace("<h2>Other files", f"{pull}<h2>Other files")
    return content.replace('href="', f'href="{url}')


def _item(path: Path, label: str) -> str:
    megabytes = round(path.stat().st_size / 1e6)
    size = f" ({megabytes} MB)" if megabytes else ""
    return f'<li><a href="{quote(path.name)}" download>{escape(label)}</a>{size}\n'
