"""What a computer in a test's own network does: change its addresses, look up `garage.local`, and
send a request."""

from __future__ import annotations

import subprocess
import sys
from urllib.parse import urlencode, urlsplit

from tests.cluster.machines import Machine
from tests.support.waiting import until

_LOOKUP = (sys.executable, "-m", "tests.e2e.mdns_lookup")


def run_on(machine: Machine, *words: str, text: str | None = None) -> str:
    done = subprocess.run([*machine.prefix, *words], capture_output=True, text=True, input=text)
    assert done.returncode == 0, (words, done.stderr)
    return done.stdout


def add_addresses(machine: Machine, *addresses: str) -> None:
    for address in addresses:
        at_once = ["nodad"] if ":" in address else []
        run_on(machine, "ip", "addr", "add", address, "dev", "eth0", *at_once)


def remove_ipv4(machine: Machine) -> None:
    run_on(machine, "ip", "-4", "addr", "flush", "dev", "eth0")


def look_up(machine: Machine, group: str) -> list[str]:
    """Return the addresses of `garage.local`, as the mDNS group `group` gives them."""
    return until(lambda: run_on(machine, *_LOOKUP, group).split(), 60)


def post_form(machine: Machine, url: str, *options: str, **fields: str) -> tuple[int, str]:
    """Send a form as a page at the same address would. `options` are curl's."""
    parts = urlsplit(url)
    own = f"Origin: {parts.scheme}://{parts.netloc}"
    origin = [] if any("Origin:" in each for each in options) else ["-H", own]
    words = ("curl", "-gsSk", "--noproxy", "*", "-m", "60", "-w", "%{http_code}", *origin)
    output = run_on(machine, *words, *options, "-d", urlencode(fields), url)
    return int(output[-3:]), output[:-3]
