"""Generates real certificates for tests with openssl."""

from __future__ import annotations

import subprocess
from pathlib import Path


def make_certificate(directory: Path, name: str, host: str = "localhost") -> tuple[Path, Path]:
    """Create a self-signed certificate for `host` and 127.0.0.1, and its key with mode 0600."""
    certificate, key = directory / f"{name}.crt", directory / f"{name}.key"
    words = (
        f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2"
        f" -subj /CN={name} -addext subjectAltName=DNS:{host},DNS:*.{host},IP:127.0.0.1"
        f" -keyout {key} -out {certificate}"
    )
    done = subprocess.run(["openssl", *words.split()], capture_output=True, text=True, timeout=30)
    assert done.returncode == 0, done.stderr
    key.chmod(0o600)
    return certificate, key
