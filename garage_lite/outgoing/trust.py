"""The TLS contexts that verify other servers, with the system's and the private authorities.

Loading the system's authorities reads files and takes 1 MiB. One context is therefore shared, and
is filled only when a connection needs it.
"""

from __future__ import annotations

import os
import re
import ssl
import threading
from functools import lru_cache
from typing import Final

from garage_lite.core.text.normalize import decode_text
from garage_lite.outgoing.settings import current_settings

_PEM_CERTIFICATE: Final = re.compile(
    r"-----BEGIN CERTIFICATE-----([^-]*)(-----END CERTIFICATE-----)?"
)


class Trust:
    """A client context, which trusts nobody until `load` has returned."""

    def __init__(self, pem: str) -> None:
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        # `create_default_context` rejects a CA that lacks the keyUsage extension.
        # `openssl req -x509` makes such a CA, older MicroK8s and EKS clusters have one, and curl
        # and kubectl accept it. Like curl, this also accepts an intermediate CA as the anchor.
        self.context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        self.is_loaded = False
        self._pem = pem
        self._loading = threading.Lock()

    def load(self) -> ssl.SSLContext:
        """Return the context with its authorities. The first call reads files."""
        with self._loading:
            if not self.is_loaded:
                self.context.load_default_certs()
                if self._pem:
                    self.context.load_verify_locations(cadata=self._pem)
                self.is_loaded = True
        return self.context


def shared_trust() -> Trust:
    """Return the shared context for HTTP, which callers must not change. It is replaced when the
    system's bundle has changed, so that an update of it needs no restart."""
    paths = ssl.get_default_verify_paths()
    try:
        changed_ns = os.stat(paths.cafile).st_ctime_ns if paths.cafile else 0
    except OSError:
        changed_ns = 0  # it is being replaced
    return _shared(current_settings().ca_pem, (paths, changed_ns))


@lru_cache(maxsize=1)
def _shared(pem: str, bundle: object) -> Trust:
    trust = Trust(pem)
    trust.context.set_alpn_protocols(["http/1.1"])  # some CDNs refuse clients without it
    return trust


def own_context(ca_pem: str = "") -> ssl.SSLContext:
    """Return a new context that also trusts `ca_pem`. This reads files. Raises ValueError."""
    context = Trust(current_settings().ca_pem).load()
    if ca_pem:
        try:
            context.load_verify_locations(cadata=ca_pem.encode("ascii", "ignore").decode())
        except ssl.SSLError as error:
            raise ValueError("the CA certificate is not in PEM format") from error
    return context


def certificates_in(content: bytes) -> str:
    """Return the certificates of a PEM or DER file as plain PEM. Raises ValueError."""
    text = decode_text(content, errors="ignore")  # PEM is ASCII, and DER is not text.
    if "PRIVATE KEY-----" in text:
        raise ValueError("it contains a private key")
    found = _PEM_CERTIFICATE.findall(text)
    pem = "".join(
        "\n".join(("-----BEGIN CERTIFICATE-----", *body.split(), end, "")) for body, end in found
    )
    check = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        check.load_verify_locations(cadata=pem or content)
    except ssl.SSLError, ValueError, TypeError:
        problem = "a certificate in it is damaged"
        raise ValueError(
            problem if found else "it has no certificate in PEM or DER format"
        ) from None
    return pem or "".join(map(ssl.DER_cert_to_PEM_cert, check.get_ca_certs(True) or [content]))
