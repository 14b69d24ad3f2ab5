"""The system of an image: Debian with the package, made so that each card becomes its own box.

Nothing in it is a secret or an identity: those are made at the first start. Nobody can log in
until an SSH key was put on the card.
"""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Final

from builders import licences, roots
from builders.architectures import Architecture
from image import activate

HERE: Final = Path(__file__).parent
CARD_TEMPLATE: Final = HERE / "garage-lite.toml"
SUITE: Final = "trixie"
COMPONENTS: Final = "main non-free-firmware"
PACKAGES: Final = (
    *("systemd-sysv", "udev", "dbus", "kmod", "initramfs-tools", "zstd"),
    *("systemd-resolved", "systemd-timesyncd", "avahi-daemon", "ca-certificates", "netbase"),
    *("iproute2", "iputils-ping", "wpasupplicant", "wireless-regdb", "openssh-server"),
    *("e2fsprogs", "dosfstools", "fdisk", "cloud-guest-utils", "unattended-upgrades", "lego"),
    *("libbrotli1", "miniupnpc", "smartmontools", "libvips-tools", "libheif-plugin-libde265"),
    "ethtool",  # for garage-lite-eee@.service
    *("curl", "nano", "usbutils"),  # for the manual's steps over SSH
    "ntfs-3g",  # The kernel of the backports has no ntfs3.
)
RASPBERRY_PACKAGES: Final = ("raspi-firmware", "firmware-brcm80211", "busybox-static")
HARDWARE: Final = {
    "amd64": (
        *("linux-image-amd64", "amd64-microcode", "intel-microcode", "firmware-realtek"),
        *("firmware-atheros", "firmware-brcm80211", "firmware-iwlwifi", "firmware-mediatek"),
    ),
    "arm64": ("linux-image-arm64", *RASPBERRY_PACKAGES),
    "armhf": ("linux-image-armmp", *RASPBERRY_PACKAGES),
}
"""By architecture: the kernel, and the firmware of common Wi-Fi and network cards."""
UNUSED: Final = (
    *("doc/*", "man/*", "locale/*", "info/*"),
    *("sound", "drivers/infiniband", "drivers/media", "drivers/gpu/drm/amd"),
    *("drivers/gpu/drm/i915", "drivers/gpu/drm/nouveau", "drivers/gpu/drm/radeon"),
    "drivers/gpu/drm/xe",
)
SERVICES: Final = (
    *("systemd-networkd", "systemd-resolved", "systemd-timesyncd"),
    "garage-lite-console.socket",  # Port 80, whatever the package has decided.
)
COMMANDS: Final = (
    *("apt", "chmod", "chown", "cp", "curl", "du", "ethtool", "find", "garage-lite"),
    *("garage-lite-boot", "grep", "journalctl", "lego", "ls", "lsusb", "mkdir", "mv", "nano"),
    *("ntfs-3g", "openssl", "python3", "rm", "sed", "smartctl", "systemctl", "tail", "tar", "tee"),
    *("awk", "cat", "sha256sum", "sync", "umount", "wpa_cli"),
)
"""What the manual or a unit runs on a flashed box. The build fails if one of them is missing."""
_TEXT_MODULES: Final = ("__init__.py", "card.py", "normalize.py", "wifi.py")
"""What `settings.py` needs of garage_lite/core/text. The other modules need a newer Python."""
_IDLE: Final = ("/usr/sbin/update-initramfs", "/usr/bin/python3.13")
_IDLE_MEANWHILE: Final = tuple(
    hook
    for program in _IDLE
    for hook in (
        f'--essential-hook=chroot "$1" dpkg-divert --quiet --local --rename --add {program}',
        f'--essential-hook=ln -s /usr/bin/true "$1{program}"',
        f'--customize-hook=rm "$1{program}"',
        f'--customize-hook=chroot "$1" dpkg-divert --quiet --local --rename --remove {program}',
    )
)
"""What takes long when it is emulated does nothing while packages are installed. `initrd.py` makes
the first root instead, and Python's libraries are compiled on the box, when they are first used."""


def make(root: Path, arch: Architecture, package: Path, *, backports: bool = False) -> None:
    """Install Debian and the package at `root`, which is removed first.

    With `backports`, the kernel comes from Debian's backports, now and on the box.
    """
    roots.make_root(
        root,
        arch,
        [*PACKAGES, *HARDWARE[arch.debian]],
        suite=SUITE,
        variant="minbase",
        options=[
            '--aptopt=APT::Install-Recommends "false"',
            *(f"--dpkgopt=path-exclude={pattern}" for pattern in _excluded()),
            "--dpkgopt=path-include=/usr/share/doc/*/copyright",
            "--dpkgopt=path-include=/usr/share/doc/garage-lite/*",
            *([f"--setup-hook=sync-in {HERE / 'backports'} /"] if backports else []),
            *(_IDLE_MEANWHILE if roots.is_foreign(arch) else ()),
            f"--customize-hook=copy-in {package} /var/tmp",
            f'--customize-hook=chroot "$1" dpkg --install /var/tmp/{package.name}',
            f'--customize-hook=rm "$1/var/tmp/{package.name}"',
        ],
        components=COMPONENTS,
        backports=backports,
    )
    sources = roots.sources(SUITE, COMPONENTS, public=True, backports=backports)
    (root / "etc/apt/sources.list").write_text("\n".join([*sources, ""]))
    shutil.copytree(HERE / "initial", root, dirs_exist_ok=True)
    for debians_own in activate.activate(root):
        (root / debians_own).unlink()
    activate.activate(root)
    roots.run_inside(root, ["systemctl", "enable", *SERVICES], {})
    # Only smartctl is needed. The daemon would wake sleeping disks, and has no way to send mail.
    roots.run_inside(root, ["systemctl", "mask", "smartmontools.service"], {})
    require_commands(root)
    forget_identity(root)
    require_no_private_mirror(root)
    # A board without a clock of its own starts no earlier than this.
    (root / "usr/lib/clock-epoch").touch()


def _excluded() -> list[str]:
    """What dpkg leaves out, also when it upgrades: nobody reads or hears anything on the box."""
    documents = [f"/usr/share/{name}" for name in UNUSED if "*" in name]
    modules = [f"/usr/lib/modules/*/kernel/{name}/*" for name in UNUSED if "*" not in name]
    return documents + modules


def package_files(target: Path) -> None:
    """Make the folder that the Debian package installs at `activate.HOME`.

    The box's own Python runs these files, so pyproject.toml gives each that target version.
    """
    shutil.copytree(HERE / "tree", target / "tree")
    for name in ("activate.py", activate.FIRST_RECORD):
        shutil.copyfile(HERE / name, target / name)
    home, parser = target / "tree/usr/local/lib/garage-lite-settings", "garage_lite/core/text"
    (home / parser).mkdir(parents=True)
    for name in _TEXT_MODULES:
        shutil.copyfile(HERE.parent.parent / parser / name, home / parser / name)
    shutil.copyfile(CARD_TEMPLATE, home / CARD_TEMPLATE.name)
    shutil.copyfile(HERE / "settings.py", home / "settings.py")
    (home / "settings.py").chmod(0o755)
    program = target / "tree/usr/local/lib" / activate.BOOT / "image/boot"
    program.mkdir(parents=True)
    for module in (HERE / "boot").glob("*.py"):
        shutil.copyfile(module, program / module.name)
    shutil.copyfile(HERE / "boards.py", program.parent / "boards.py")
    shutil.copy(HERE / "warning_log.py", target / "tree/usr/local/sbin/garage-lite-log")


def components(root: Path) -> list[licences.Component]:
    """Debian's packages in the system at `root`."""
    shown = "--showformat=${Package} ${Version} ${Architecture}\\n"
    query = ["dpkg-query", f"--admindir={root}/var/lib/dpkg", "--show", shown]
    lines = subprocess.check_output(query, text=True).splitlines()
    return [
        licences.of_debian(root, name, version, arch, suite_of(version))
        for name, version, arch in map(str.split, lines)
        if name != "garage-lite"
    ]


def suite_of(version: str) -> str:
    return f"{SUITE}-backports" if "~bpo" in version else SUITE


def add_static_licences(
    root: Path, arch: Architecture, names: list[str], work: Path
) -> list[licences.Component]:
    """Give the system the licences of what is compiled into these packages, and return that."""
    shutil.copytree(root / "usr/share/common-licenses", work / "usr/share/common-licenses")
    found = licences.of_static_libraries(work, names, arch.debian, SUITE)
    folder = root / "usr/share/doc/static-libraries"
    folder.mkdir()
    (folder / licences.FILE).write_text(licences.notice(found))
    return found


def require_commands(root: Path) -> None:
    """Exit if the system lacks one of COMMANDS."""
    folders = [root / name for name in ("usr/bin", "usr/sbin", "usr/local/sbin")]
    present = {path.name for folder in folders for path in folder.iterdir()}
    if absent := sorted(set(COMMANDS) - present):
        raise SystemExit(f"the image lacks commands that its manual names: {', '.join(absent)}")


def require_no_private_mirror(root: Path) -> None:
    """Exit if the system's settings, lists or logs name a mirror of the build machine."""
    mirrors = set(map(roots.mirror, roots.PUBLIC_MIRRORS)) - set(roots.PUBLIC_MIRRORS.values())
    for path in (*root.glob("etc/**/*"), *root.glob("var/**/*")):
        is_file = path.is_file() and not path.is_symlink()
        if is_file and any(mirror.encode() in path.read_bytes() for mirror in mirrors):
            raise SystemExit(f"{path} names this machine's mirror of Debian")


def forget_identity(root: Path) -> None:
    """What must differ from box to box, and is made by it at its first start."""
    (root / "etc/machine-id").write_text("")
    for path in (
        *(root / "etc/ssh").glob("ssh_host_*"),
        root / "var/lib/dbus/machine-id",
        root / "var/lib/systemd/random-seed",
    ):
        path.unlink(missing_ok=True)
    resolver = root / "etc/resolv.conf"
    resolver.unlink(missing_ok=True)
    resolver.symlink_to("../run/systemd/resolve/stub-resolv.conf")
