"""Makes TLS prefer ChaCha20 where OpenSSL has no AES instructions, as on a Raspberry Pi 4.

Python can't order the suites of TLS 1.3, but OpenSSL's configuration can (see config(5)). This
module adds one line to a copy of it in memory, through OpenSSL's public functions. The operator's
other settings thus stay in force, and child programs inherit nothing.
"""

from __future__ import annotations

import logging
import re
import ssl
import sys
from typing import Any, Final

from garage_lite.core import optional

log: Final = logging.getLogger(__name__)

_SUITES: Final = b"TLS_CHACHA20_POLY1305_SHA256:TLS_AES_256_GCM_SHA384:TLS_AES_128_GCM_SHA256"
_CONFIG: Final = (
    b"ours=ours\n%s\n[ours]\nssl_conf=our_ssl\n[our_ssl]\nsystem_default=%s\n[%s]\n%s\n"
)
_DEFAULT_LIST: Final = re.compile(rb"DEFAULT(?!.*CHACHA20)")
_AES_BITS: Final = {b"ia32cap": 1 << 57, b"armcap": 1 << 2}
_INFO_CPU_SETTINGS: Final = 1008
_FUNCTIONS: Final = {
    "OPENSSL_info": "char *(*)(int)",
    "OPENSSL_sk_value": "char **(*)(void *, int)",
    "BIO_new_mem_buf": "void *(*)(char *, int)",
    "CONF_get1_default_config_file": "char *(*)(void)",
    "CONF_modules_load": "int (*)(void *, char *, unsigned long)",
    "NCONF_new": "void *(*)(void *)",
    "NCONF_load": "int (*)(void *, char *, long *)",
    "NCONF_load_bio": "int (*)(void *, void *, long *)",
    "NCONF_get_section": "void *(*)(void *, char *)",
    "ERR_clear_error": "void (*)(void)",
}


def lacks_aes(cpu_settings: bytes) -> bool:
    """Interpret the output of `openssl info -cpusettings`. Our unit hides /proc/cpuinfo."""
    found = re.match(rb"OPENSSL_(ia32cap|armcap)=(0x[0-9a-f]+)", cpu_settings)
    return found is not None and not int(found[2], 16) & _AES_BITS[found[1]]


def prefer_fastest_cipher() -> None:
    """Order the suites of all later contexts. Call this once, before the first thread starts.

    It does nothing unless Python uses OpenSSL 3 or newer as a shared library.
    """
    library = getattr(sys.modules["_ssl"], "__file__", None)
    if (found := optional.library_functions(library, *_FUNCTIONS.items())) is None:
        return
    ffi, call = found[0], dict(zip(_FUNCTIONS, found[1], strict=True))
    cpu_settings = call["OPENSSL_info"](_INFO_CPU_SETTINGS)
    if cpu_settings and lacks_aes(ffi.string(cpu_settings)):
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)  # OpenSSL must apply the operator's file first.
        _put_chacha_first(ffi, call)
        call["ERR_clear_error"]()  # Python would attribute a missing file to its next call.


def _put_chacha_first(ffi: Any, call: dict[str, Any]) -> None:
    config, line = call["NCONF_new"](ffi.NULL), ffi.new("long *")
    path = ffi.string(call["CONF_get1_default_config_file"]())
    has_file = call["NCONF_load"](config, path, line) > 0

    def setting(section: bytes | None, name: bytes) -> bytes | None:
        """Return the last value of a name, which a file can repeat as `1.name` or `name.1`."""
        entries = call["NCONF_get_section"](config, section) if has_file and section else ffi.NULL
        value, index = None, 0
        while entry := call["OPENSSL_sk_value"](entries, index):  # section, name, value
            if name in ffi.string(entry[1]).lower().split(b"."):
                value = ffi.string(entry[2])
            index += 1
        return value

    modules = setting(b"default", b"openssl_conf")
    section = setting(setting(modules, b"ssl_conf"), b"system_default") or b"our_defaults"
    suites, older_suites = setting(section, b"ciphersuites"), setting(section, b"cipherstring")
    if suites is not None or not _DEFAULT_LIST.match(older_suites or b"DEFAULT"):
        return  # The operator has chosen.
    include = b'.include "%s"' % re.sub(rb'["\\]', rb"\\\g<0>", path) if has_file else b""
    text = _CONFIG % (include, section, section, b"Ciphersuites=" + _SUITES)
    config = call["NCONF_new"](ffi.NULL)
    is_parsed = call["NCONF_load_bio"](config, call["BIO_new_mem_buf"](text, len(text)), line) > 0
    if not is_parsed or call["CONF_modules_load"](config, b"ours", 0) <= 0:
        log.warning("OpenSSL refused to prefer ChaCha20, so HTTPS is slower on this processor")
