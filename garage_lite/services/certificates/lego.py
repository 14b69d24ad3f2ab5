"""Runs lego, the ACME client, to obtain one certificate.

Every value from the user is validated (settings.py) and passed as `--option=value`, without a
shell. lego's environment is built from nothing, so it has neither the node's secrets nor the
library path of the frozen program. A renewal is a new order, so lego keeps only the account.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote, quote_plus

from garage_lite.core.disk.fs import foreign
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.net.programs import run_program
from garage_lite.core.ports import Entropy
from garage_lite.core.text.message import joined, said
from garage_lite.outgoing.settings import OutgoingSettings, current_settings
from garage_lite.services.certificates.builds import DEBIAN, LegoBuild, compiled_providers, identify
from garage_lite.services.certificates.cname import wildcard_ttl
from garage_lite.services.certificates.providers import PROVIDERS
from garage_lite.services.certificates.settings import DNS_01, HTTP_01, HttpsSettings
from garage_lite.services.certificates.x509 import read_leaf

PROGRAM_VARIABLE: Final = "GARAGE_LITE_LEGO"
HELP_SECONDS: Final = 120
SECONDS_MAX: Final = {HTTP_01: 300, DNS_01: 900}
"""The time for an order, without the wait for its DNS record."""
TTL_SECONDS_MAX: Final = 3600
DETAIL_CHARS_MAX: Final = 600
MISSING: Final = (
    "The program lego, which obtains the certificates, is not installed. On Debian:"
    " apt install lego ca-certificates"
)
_TRUST_VARIABLES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR")
_PROXY_VARIABLES: Final = ("HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy")
_GO_CERTIFICATE_FOLDERS: Final = "/etc/ssl/certs:/etc/pki/tls/certs"
_AUTHORITIES: Final = "authorities"
"""The folder in lego's working directory that holds the certificates of `outgoing_ca_file`."""
_GO_LIMITS: Final = {"GOMAXPROCS": "1", "GOMEMLIMIT": "32MiB"}
_TOKEN: Final = re.compile(r"[A-Za-z0-9_-]{1,128}")
_LOG_LINE: Final = re.compile(r"^\d{4}/\d\d/\d\d \d\d:\d\d:\d\d ", re.MULTILINE)
_NO_RECORD: Final = re.compile("error presenting token|time limit exceeded")
_LOST_ACCOUNT: Final = re.compile(
    r"error:accountDoesNotExist|Could not (load|parse) (RSA private key|file for account)"
    r"|could not read the account file|error loading the private key file"
)
_CAUSES: Final = {
    "error:rateLimited": "The certificate authority's rate limit was reached.",
    "error:serverInternal": "The certificate authority has a temporary problem.",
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
    "Proxy Authentication Required": "The proxy needs a valid username and password.",
    "proxyconnect": "The proxy can't be reached.",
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


def is_challenge_token(text: str) -> bool:
    return _TOKEN.fullmatch(text) is not None


def arguments(build: LegoBuild, settings: HttpsSettings, name: str, challenge: str) -> list[str]:
    """Return the arguments of an order. Paths are relative to lego's working directory."""
    found = ["--path=.", f"--server={settings.directory_url}"]
    found += ["--accept-tos", "--key-type=ec256", f"--domains={name}"]
    if settings.email:
        found.append(f"--email={settings.email}")
    if challenge == HTTP_01:
        found += ["--http", "--http.webroot=../webroot"]
    else:
        found.append(f"--dns={settings.dns_provider}")
        if settings.dns_resolver:
            found.append(f"--dns.resolvers={settings.dns_resolver}")
        if build.is_5:  # a home router may cache the record's absence, which the CA does not see
            found.append("--dns.propagation.disable-rns")
        if not settings.dns_propagation_check:
            found.append("--dns.propagation.disable-ans" if build.is_5 else "--dns.disable-cp")
    return ["run", *found] if build.is_5 else [*found, "run"]


def dns_variables(settings: HttpsSettings, ttl: int | None) -> tuple[dict[str, str], int]:
    """Return lego's variables for DNS-01, and the seconds that it waits for the record. `ttl` is
    that of a wildcard CNAME to ignore, which hides the record while the resolver caches it."""
    provider, variables = PROVIDERS[settings.dns_provider], dict(settings.dns_credentials)
    seconds = provider.wait_seconds + min(ttl or 0, TTL_SECONDS_MAX)
    if re.fullmatch(r"[0-9]{1,5}", chosen := variables.get(provider.wait_variable, "")):
        seconds = int(chosen)
    variables[provider.wait_variable] = str(seconds)
    if ttl is not None:
        variables["LEGO_DISABLE_CNAME_SUPPORT"] = "true"
    return variables, seconds


def network_variables(outgoing: OutgoingSettings, environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variables for lego's proxy and authorities. They also apply to DNS providers."""
    inherited = _TRUST_VARIABLES + (() if outgoing.proxy else _PROXY_VARIABLES)
    found = {key: environ[key] for key in inherited if key in environ}
    if outgoing.proxy:
        found |= dict.fromkeys(("HTTPS_PROXY", "HTTP_PROXY"), outgoing.proxy.secret_url)
        found["NO_PROXY"] = ",".join(("localhost", "local", *outgoing.no_proxy))
    if outgoing.ca_pem:
        folders = found.get("SSL_CERT_DIR") or _GO_CERTIFICATE_FOLDERS
        found["SSL_CERT_DIR"] = f"{_AUTHORITIES}:{folders}"
    return found


def _last_message(output: str) -> str:
    """Return the last entry of a log, which is JSON from lego 5 and text from lego 4."""
    try:
        entry = json.loads(output.strip().rpartition("\n")[2])
        return str(entry["msg"] if "error" not in entry else entry["error"])
    except ValueError, TypeError, KeyError:
        return _LOG_LINE.split(output)[-1]


def explain(output: str, secrets: Iterable[str]) -> str:
    """Return the cause of a failure, followed by lego's last message without the secrets."""
    detail = _last_message(output)
    cause = next((text for mark, text in _CAUSES.items() if mark in detail), "lego failed.")
    for secret in sorted(secrets, key=len, reverse=True):
        for spelling in (secret, quote(secret, safe=""), quote_plus(secret)):
            detail = detail.replace(spelling, "***")
    detail = " ".join("".join(c if c.isprintable() else " " for c in detail).split())
    detail = detail.rpartition("one or more domains had a problem: ")[2]
    return said(t"{cause:message} Details: {detail[:DETAIL_CHARS_MAX] or 'none'}")


def _secrets(settings: HttpsSettings) -> list[str]:
    values = settings.dns_credentials
    secret = re.compile("KEY|SECRET|TOKEN|PASSWORD")
    found = [value for name, value in values.items() if secret.search(name)]
    if (proxy := current_settings().proxy) and proxy.password:
        found.append(proxy.password)
    return found + re.findall(r":([^,]+)", values.get("HURRICANE_TOKENS", ""))


class Lego:
    """The installed lego and its working directory. It runs one order at a time."""

    def __init__(self, directory: Path, environ: Mapping[str, str], entropy: Entropy) -> None:
        self._entropy = entropy
        self._inspecting = asyncio.Lock()
        self._inspected: tuple[tuple[int, ...], LegoBuild] = ((), DEBIAN)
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

    async def build(self) -> LegoBuild | None:
        """Return what the installed lego can do, or None if none runs. An order says why not."""
        try:
            return (await self._installed())[1]
        except OrderFailed:
            return None

    async def _installed(self) -> tuple[Path, LegoBuild]:
        """Find lego, and inspect it if the file has changed. Raises OrderFailed."""
        program = await asyncio.to_thread(self.program)
        if program is None:
            raise OrderFailed(MISSING, is_local=True)
        async with self._inspecting:
            try:
                stat = await asyncio.to_thread(program.stat)
                identity = (stat.st_ino, stat.st_size, stat.st_ctime_ns)
                if identity == self._inspected[0]:
                    return program, self._inspected[1]
                status, text = await _run(program, ["--help"], Path("/"), _GO_LIMITS, HELP_SECONDS)
                build = identify(text, await asyncio.to_thread(compiled_providers, program))
            except OSError as error:
                raise _cannot_run(program, error) from error
            if status == 0:
                self._inspected = identity, build
            return program, build

    def challenge_response(self, token: str) -> bytes | None:
        """Return the response to a pending HTTP-01 challenge, or None. This blocks."""
        if not is_challenge_token(token):
            return None
        try:
            return (self._challenges / token).read_bytes()
        except FileNotFoundError:
            return None

    async def obtain(self, settings: HttpsSettings, name: str, challenge: str) -> Issued:
        """Order a certificate for one name. Raises OrderFailed or OSError."""
        program, build = await self._installed()
        folder = hashlib.sha256(settings.directory_url.encode()).hexdigest()[:16]
        # Versions 4 and 5 can't read each other's accounts.
        home = self._directory / (f"{folder}-5" if build.is_5 else folder)
        environment = network_variables(current_settings(), self._environ)
        environment |= {**_GO_LIMITS, "HOME": str(home), "LEGO_LOG_FORMAT": "json"}
        if settings.ca_certificate:
            environment["LEGO_CA_CERTIFICATES"] = "ca.pem"
        order = arguments(build, settings, name, challenge)

        async def run(variables: Mapping[str, str], wait_seconds: int) -> tuple[int, str]:
            seconds, merged = SECONDS_MAX[challenge] + wait_seconds, {**environment, **variables}
            status, output = await _run(program, order, home, merged, seconds)
            if status and _LOST_ACCOUNT.search(output):
                await asyncio.to_thread(remove_tree, home / "accounts")
                return await _run(program, order, home, merged, seconds)
            return status, output

        await asyncio.to_thread(self._prepare, home, settings.ca_certificate)
        if challenge == HTTP_01:
            status, output = await run({}, 0)
        else:
            ttl = await wildcard_ttl(name, settings.dns_resolver, self._entropy)
            status, output = await run(*dns_variables(settings, ttl))
            if status and ttl is not None and _NO_RECORD.search(_last_message(output)):
                # The credentials may be those of the wildcard's target, as with Duck DNS.
                status, second = await run(*dns_variables(settings, None))
                output = output if _NO_RECORD.search(_last_message(second)) else second
        if status < 0:
            raise OrderFailed(
                said(t"lego was killed by signal {-status}. The machine may be out of memory.")
            )
        if status:
            problem = build.provider_problem(settings) if challenge == DNS_01 else None
            raise OrderFailed(joined([problem or "", explain(output, _secrets(settings))]))
        try:
            pem = await asyncio.to_thread(_take_pair, home / "certificates", name)
            return Issued(pem, read_leaf(pem).expires_ms)
        except (FileNotFoundError, ValueError) as error:
            raise OrderFailed("lego ended without a readable certificate.") from error

    def _prepare(self, home: Path, ca_certificate: str) -> None:
        """Create lego's folders, without what an interrupted order has left."""
        self._directory.mkdir(mode=0o700, exist_ok=True)
        remove_tree(home / "certificates")
        remove_tree(self._challenges)
        self._challenges.mkdir(parents=True, exist_ok=True)
        home.mkdir(exist_ok=True)
        private = current_settings().ca_pem
        (home / "ca.pem").write_text(f"{ca_certificate}\n{private}")
        if private:
            (home / _AUTHORITIES).mkdir(exist_ok=True)
            (home / _AUTHORITIES / "ca.pem").write_text(private)


def _take_pair(folder: Path, name: str) -> bytes:
    stem = name.replace("*", "_")
    pem = b"\n".join((folder / f"{stem}.{suffix}").read_bytes() for suffix in ("key", "crt"))
    remove_tree(folder)
    return pem


def remove_tree(path: Path) -> None:
    """Remove a file or a folder with its content, if it exists. This blocks. Raises OSError."""
    foreign.remove_tree(LocalFiles(), str(path))


async def _run(
    program: Path, words: Sequence[str], home: Path, environment: Mapping[str, str], seconds: int
) -> tuple[int, str]:
    """Return lego's exit status and the end of its output. Cancellation kills the process."""
    try:
        return await run_program([str(program), *words], environment, str(home), seconds)
    except TimeoutError as error:
        raise OrderFailed(said(t"lego did not finish within {seconds // 60} minutes.")) from error
    except OSError as error:
        raise _cannot_run(program, error) from error


def _cannot_run(program: Path, error: OSError) -> OrderFailed:
    return OrderFailed(said(t"{program} can't be run: {error.strerror:message}."), is_local=True)
