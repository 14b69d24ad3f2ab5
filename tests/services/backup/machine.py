"""Real node processes for the backup tests, and a shell that runs the manual's commands on them."""

import re
import shlex
import shutil
import subprocess
from pathlib import Path

from tests.support.process import PROGRAM, NodeProcess

MANUAL = Path(__file__).parents[3] / "garage_lite/web/manual"
BUCKET = "photos"
SECONDS_MAX = 120


def command(*words, **options):
    return subprocess.run(
        [*PROGRAM, *map(str, words)], capture_output=True, text=True, timeout=SECONDS_MAX, **options
    )


def examples(page, heading):
    """Return the lines of each shell example under a heading of the manual."""
    text = (MANUAL / page).read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    blocks = re.findall(r"^```sh\n(.*?)^```$", text, re.M | re.S)
    found = [re.sub(r"(?<=&&)\n|\\\n", " ", block).splitlines() for block in blocks]
    assert found, f"{page} has no example under {heading!r}"
    return found


class Machine(NodeProcess):
    """A node whose directory stands for the manual's /var/lib/garage, beside a shared /mnt/usb."""

    def __init__(self, root):
        (root / "garage").mkdir()
        super().__init__(root / "garage")
        self.usb, self.served = root / "usb", root / "srv"
        self.usb.mkdir()
        self.key = None

    def set_up(self):
        self.start()
        self.lay_out()
        self.key = self.create_key("owner")
        self.call("PUT")

    def client(self):
        return self.s3_client(self.key)

    def call(self, method, key="", body=b""):
        client = self.client()
        try:
            reply = client.call(method, BUCKET, key, body=body)
        finally:
            client.close()
        assert reply.status < 300, reply
        return reply.body

    def wipe(self):
        """Become an empty machine, with only the backup disk left."""
        self.kill()
        shutil.rmtree(self.directory)
        self.directory.mkdir()

    def follow(self, lines, env=None):
        """Run an example of the manual. A `server` line leaves the node running."""
        places = {"/mnt/usb": self.usb, "/var/lib/garage": self.directory, "/srv": self.served}
        output = ""
        for line in lines:
            line = re.sub("|".join(places), lambda match: str(places[match[0]]), line)
            if server := re.fullmatch(r"garage-lite -c (\S+) server", line):
                self.config = self.directory / server[1]
                self.start()
                continue
            line = re.sub("^garage-lite", shlex.join(PROGRAM), line)
            done = subprocess.run(
                ["sh", "-ec", line],
                cwd=self.directory,
                env=env,
                capture_output=True,
                text=True,
                timeout=SECONDS_MAX,
            )
            assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
            output += done.stdout
        return output
