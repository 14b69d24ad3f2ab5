"""Runs lego, the ACME client, to obtain one certificate.

Every value from the user is validated (settings.py) and passed as `--option=value`, without a
shell. lego's environment is built from nothing, so it has neither the node's secrets nor the
library path of the frozen program. A renewal is a new order, so lego keeps only the account.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote, quote_plus

from garage_lite.core.net.programs import run_program
from garage_lite.services.certificates.settings import DNS_01, HTTP_01, HttpsSettings

PROGRAM_VARIABLE: Final = "GARAGE_LITE_LEGO"
SECONDS_MAX: Final = {HTTP_01: 300, DNS_01: 2400}
"""Some DNS providers take half an hour to publish a record."""
DETAIL_CHARS_MAX: Final = 600
MISSING: Final = (
    "The program lego, which obtains the certificates, is not installed. On Debian:"
    " apt install lego ca-certificates"
)
_INHERITED: Final = (
    *("SSL_CERT_FILE", "SSL_CERT_DIR"),
    *("HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"),
)
_GO_LIMITS: Final = {"GOMAXPROCS": "1", "GOMEMLIMIT": "32MiB"}
_TOKEN: Final = re.compile(r"[A-Za-z0-9_-]{1,128}")
_LOG_LINE: Final = re.compile(r"^\d{4}/\d\d/\d\d \d\d:\d\d:\d\d ", re.MULTILINE)
_EXPIRY: Final = re.compile(r"Expiry Date: (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d [+-]\d{4})")
_LOST_ACCOUNT: Final = re.compile(
    r"error:accountDoesNotExist|Could not (load|parse) (RSA private key|file for account)"
)
_CAUSES: Final = {
    "error:rateLimited": "The certificate authority's rate limit was reached.",
    "unrecognized DNS provider": "This build of lego lacks the DNS provider. Install another.",
    "error:rejectedIdentifier": "The certificate authority does not support this name.",
    "error:invalidContact": "The certificate authority rejected the email address.",
    "error:invalidEmail": "The certificate authority rejected the email address.",
    "error:caa": "A CAA record of the domain forbids this certificate authority.",
    "error:dns": "The certificate authority can't find the name in the DNS.",
    "error:connection": "The certificate authority can't reach this node on port 80. Check the DNS"
    " record and the router's port forwarding.",
    "error:unauthorized": "The certificate authority did not get the expected proof. Check that"
    " the name's DNS records are right.",
    "error presenting token": "The DNS record for the proof could not be created. Check the DNS"
    " provider and its credentials.",
    "time limit exceeded": "The DNS record for the proof did not appear in time.",
    "get directory at": "The certificate authority can't be reached, or is not trusted.",
    "urn:ietf:params:acme:error": "The certificate authority rejected the request.",
}
"""The first text that occurs in lego's error determines the explanation."""


class OrderFailed(Exception):
    """No certificate was obtained."""

    def __init__(self, message: str, *, is_local: bool = False) -> None:
        super().__init__(message)
        self.message = message
        self.is_local = is_local
        """Whether the CA was not contacted, so that a retry costs nothing."""
        self.is_rate_limited = "error:rateLimited" in message


class Issued(NamedTuple):
    pem: bytes
    """The private key and the certificate chain."""
    expires_ms: int


def arguments(settings: HttpsSettings, name: str, challenge: str) -> list[str]:
    """Return the arguments of an order. Paths are relative to lego's working directory."""
    found = ["--path=.", f"--server={settings.directory_url}", f"--email={settings.email}"]
    found += ["--accept-tos", "--key-type=ec256", f"--domains={name}"]
    if challenge == HTTP_01:
        return [*found, "--http", "--http.webroot=../webroot", "run"]
    found.append(f"--dns={settings.dns_provider}")
    if settings.dns_resolver:
        found.append(f"--dns.resolvers={settings.dns_resolver}")
    if not settings.dns_propagation_check:
        found.append("--dns.disable-cp")
    return [*found, "run"]


def explain(output: str, secrets: Iterable[str]) -> str:
    """Return the cause of a failure, followed by lego's last message without the secrets."""
    detail = _LOG_LINE.split(output)[-1]
    cause = next((text for mark, text in _CAUSES.items() if mark in detail), "lego failed.")
    for secret in sorted(secrets, key=len, reverse=True):
        for spelling in (secret, quote(secret, safe=""), quote_plus(secret)):
            detail = detail.replace(spelling, "***")
    detail = " ".join("".join(c if c.isprintable() else " " for c in detail).split())
    detail = detail.rpartition("one or more domains had a problem: ")[2]
    return f"{cause} Details: {detail[:DETAIL_CHARS_MAX] or 'none'}"


def _secrets(settings: HttpsSettings) -> list[str]:
    values = settings.dns_credentials
    secret = re.compile("KEY|SECRET|TOKEN|PASSWORD")
    found = [value for name, value in values.items() if secret.search(name)]
    return found + re.findall(r":([^,]+)", values.get("HURRICANE_TOKENS", ""))


class Lego:
    """The installed lego and its working directory. It runs one order at a time."""

    def __init__(self, directory: Path, environ: Mapping[str, str]) -> None:
        self._directory = directory
        self._environ = environ
        self._challenges = directory / "webroot/.well-known/acme-challenge"

    def program(self) -> Path | None:
        """Return the path of lego, or None if it is not installed. This blocks."""
        folders = [*self._environ.get("PATH", "").split(":"), "/usr/local/bin", "/usr/bin"]
        candidates = [Path(folder, "lego") for folder in folders if folder.startswith("/")]
        if chosen := self._environ.get(PROGRAM_VARIABLE):
            candidates = [Path(chosen).absolute()]
        for path in candidates:
            with contextlib.suppress(PermissionError):
                if path.is_file():
                    return path
        return None

    def challenge_response(self, token: str) -> bytes | None:
        """Return the response to a pending HTTP-01 challenge, or None. This blocks."""
        if _TOKEN.fullmatch(token) is None:
            return None
        try:
            return (self._challenges / token).read_bytes()
        except FileNotFoundError:
            return None

    async def obtain(self, settings: HttpsSettings, name: str, challenge: str) -> Issued:
        """Order a certificate for one name. Raises OrderFailed or OSError."""
        program = await asyncio.to_thread(self.program)
        if program is None:
            raise OrderFailed(MISSING, is_local=True)
        home = self._directory / hashlib.sha256(settings.directory_url.encode()).hexdigest()[:16]
        environment = {key: self._environ[key] for key in _INHERITED if key in self._environ}
        environment |= {**_GO_LIMITS, "HOME": str(home)}
        if challenge == DNS_01:
            environment |= settings.dns_credentials
        if settings.ca_certificate:
            environment["LEGO_CA_CERTIFICATES"] = "ca.pem"
        order, seconds = arguments(settings, name, challenge), SECONDS_MAX[challenge]
        await asyncio.to_thread(self._prepare, home, settings.ca_certificate)
        status, output = await _run(program, order, home, environment, seconds)
        if status and _LOST_ACCOUNT.search(output):
            await asyncio.to_thread(remove_tree, home / "accounts")
            status, output = await _run(program, order, home, environment, seconds)
        if status < 0:
            raise OrderFailed(
                f"lego was killed by signal {-status}. The machine may be out of memory."
            )
        if status:
            raise OrderFailed(explain(output, _secrets(settings)))
        _, listing = await _run(program, ["--path=.", "list"], home, environment, seconds)
        expiry = _EXPIRY.search(listing)
        if expiry is None:
            raise OrderFailed("lego did not report when the new certificate expires.")
        expires = datetime.strptime(expiry[1], "%Y-%m-%d %H:%M:%S %z")
        pem = await asyncio.to_thread(_take_pair, home / "certificates", name)
        return Issued(pem, int(expires.timestamp()) * 1000)

    def _prepare(self, home: Path, ca_certificate: str) -> None:
        """Create lego's folders, without what an interrupted order has left."""
        self._directory.mkdir(mode=0o700, exist_ok=True)
        remove_tree(home / "certificates")
        remove_tree(self._challenges)
        self._challenges.mkdir(parents=True)
        home.mkdir(exist_ok=True)
        (home / "ca.pem").write_text(f"{ca_certificate}\n")


def _take_pair(folder: Path, name: str) -> bytes:
    stem = name.replace("*", "_")
    pem = b"\n".join((folder / f"{stem}.{suffix}").read_bytes() for suffix in ("key", "crt"))
    remove_tree(folder)
    return pem


def remove_tree(path: Path) -> None:
    """Remove a file or a folder with its content, if it exists. This blocks. Raises OSError."""
    if path.is_dir() and not path.is_symlink():
        for child in path.iterdir():
            remove_tree(child)
        path.rmdir()
    else:
        path.unlink(missing_ok=True)


async def _run(
    program: Path, words: Sequence[str], home: Path, environment: Mapping[str, str], seconds: int
) -> tuple[int, str]:
    """Return lego's exit status and the end of its output. Cancellation kills the process."""
    try:
        return await run_program([str(program), *words], environment, str(home), seconds)
    except TimeoutError as error:
        raise OrderFailed(f"lego did not finish within {seconds // 60} minutes.") from error
    except OSError as error:
        raise OrderFailed(f"{program} can't be run: {error.strerror}.", is_local=True) from error
