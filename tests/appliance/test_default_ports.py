"""The manual's `garage-lite appliance -d DIR`, with its default ports, in a network namespace."""

import contextlib
import html
import re
import shutil
import subprocess
import sys

import pytest

from tests.cluster.machines import machines, require_namespaces
from tests.support.process import PROGRAM, WITHOUT_ACCESS_TO_ALL
from tests.support.tiers import ROOT
from tests.support.waiting import until

WITHOUT_LOW_PORTS = ("setpriv", "--bounding-set=-net_bind_service")
"""Like another user, root then can't open port 80, but can still read the source tree."""


class Host:
    def __init__(self, machine, folder):
        self.prefix, self.folder, self.log = machine.prefix, folder, folder / "log"

    def curl(self, port, path, *options):
        jar = ("-b", self.folder / "cookies", "-c", self.folder / "cookies")
        url = f"http://127.0.0.1:{port}"
        curl = [*self.prefix, "curl", "-sL", "--noproxy", "*", *jar, "-H", f"Origin: {url}"]
        return subprocess.run([*curl, *options, url + path], capture_output=True, text=True).stdout

    def command(self, *words):
        program = (*self.prefix, *PROGRAM, "-c", self.folder / "box/garage.toml")
        return subprocess.check_output([*program, *words], text=True)

    @contextlib.contextmanager
    def _running(self, *command, log):
        with log.open("w") as file:
            process = subprocess.Popen([*self.prefix, *command], stdout=file, stderr=file)
        try:
            yield process
        finally:
            process.terminate()
            process.wait(30)

    @contextlib.contextmanager
    def web_server(self):
        command = (sys.executable, "-m", "http.server", "80", "--directory", self.folder)
        log = self.folder / "web.log"
        with self._running(*command, log=log) as process:
            until(lambda: self.port_80() == "web server", process=process, log=log.read_text)
            yield

    @contextlib.contextmanager
    def appliance(self, *prefix):
        """Provide an appliance whose node runs. At its first start, go through the wizard."""
        is_new, text = not (self.folder / "box").exists(), self.log.read_text
        command = (*prefix, *PROGRAM, "appliance", "-d", self.folder / "box")
        with self._running(*command, log=self.log) as process:
            if is_new:
                until(lambda: "Setup code" in text(), process=process, log=text)
                self._set_up(re.search(r"Setup code: (\S+)", text())[1])
            until(lambda: re.search("is ready|failed to start", text()), process=process, log=text)
            assert "<Error>" in self.curl(3900, "/"), text()
            yield

    @contextlib.contextmanager
    def wizard_without_root(self):
        """Provide a function that chooses "Another folder", and returns the resulting page."""
        command, text = (*PROGRAM, "appliance", "-d", self.folder / "box"), self.log.read_text
        with self._running(*WITHOUT_ACCESS_TO_ALL, *command, log=self.log) as process:
            until(lambda: "Setup code" in text(), process=process, log=text)
            code = re.search(r"Setup code: (\S+)", text())[1]
            self.curl(3903, "/setup/claim", "--data", f"code={code}&password=seven+green+lanterns")
            form = ("/setup/storage", "--data", "place=other&alone=yes", "--data-urlencode")
            yield lambda folder: self.curl(3903, *form, f"folder={folder}")

    def _set_up(self, code):
        for page, fields in (
            ("claim", f"code={code}&password=seven+green+lanterns"),
            ("storage", f"place={self.folder}/box/storage"),
            ("cluster", "cluster=new"),
            ("place", "name=box&zone=home"),
        ):
            shown = self.curl(3903, f"/setup/{page}", "--data", fields)
            assert "could not start" not in shown

    def port_80(self):
        page = self.curl(80, "/")
        return "web server" if "Directory listing" in page else page and "console"


@pytest.fixture
def host(tmp_path):
    require_namespaces()
    with machines(1) as (machine,):
        yield Host(machine, tmp_path)


def test_without_root(host):
    for _ in range(2):
        with host.appliance(*WITHOUT_LOW_PORTS):
            assert not host.port_80()
    assert ":80" not in host.log.read_text(), "a restart must not warn about that port again"


def test_beside_a_web_server_that_starts_later_after_a_restart(host):
    with host.web_server(), host.appliance():
        assert host.port_80() == "web server"
    with host.appliance(), host.web_server():
        assert host.port_80() == "web server"


def test_root_keeps_a_free_port_80_and_starts_without_it_if_it_is_taken_later(host):
    for _ in range(2):
        with host.appliance():
            assert host.port_80() == "console"
    with host.web_server(), host.appliance():
        assert "skips an address" in host.log.read_text()
    (host.folder / "box/storage").rename(host.folder / "unplugged")
    with host._running(*PROGRAM, "appliance", "-d", host.folder / "box", log=host.log) as process:
        until(lambda: host.port_80() == "console", process=process, log=host.log.read_text)


def test_the_advice_for_a_forbidden_folder_works_for_whoever_runs_the_box(host):
    disk = host.folder / "My Disk; it's $HOME"
    disk.mkdir(0o750)
    (disk / "lost+found").mkdir()
    shutil.chown(disk, "nobody")
    with host.wizard_without_root() as choose:
        advice = html.unescape(re.search("run: (sudo [^<]+)<", choose(disk))[1])
        subprocess.run(advice.replace("sudo ", ""), shell=True, check=True, cwd=host.folder)
        assert disk.stat().st_mode & 0o777 == 0o750
        choose(disk)
        assert "<Error>" in host.curl(3900, "/"), host.log.read_text()
    assert str(disk) in (host.folder / "box/garage.toml").read_text()


def test_no_command_is_advised_for_a_folder_that_may_hold_files(host):
    top = host.folder / "others"
    for file in ("private/diary/a", "srv/data/a", "node/a", "node/meta/node_key.pub", "shut/in/a"):
        (top / file).parent.mkdir(parents=True, exist_ok=True)
        (top / file).write_bytes(b"x" * 32)
    subprocess.run(["chmod", "-R", "u=rwX,go=rX", top], check=True)
    (top / "private").chmod(0o700)
    (top / "shut").chmod(0o744)  # It can be listed, but not entered.
    subprocess.run(["chown", "-R", "nobody", top], check=True)
    with host.wizard_without_root() as choose:
        for folder in ("private", "private/diary", "private/new", "srv", "node", "shut/in"):
            page = choose(top / folder)
            assert "may hold files. Choose an empty or new folder elsewhere." in page, folder
            assert "sudo" not in page, folder
        assert "sudo mkdir" in choose(top / "srv/new/storage")


def test_the_manuals_command_lets_another_user_continue_a_box(host):
    disk = host.folder / "disk"
    with host.wizard_without_root() as choose:
        choose(disk)
        host.command("bucket", "create", "photos")
    shutil.rmtree(host.folder / "box")
    subprocess.run(["chown", "-R", "nobody", disk], check=True)
    manual = (ROOT / "garage_lite/web/manual/install.md").read_text()
    assert "holds only `meta` and `data`" in manual
    assert sorted(path.name for path in disk.iterdir()) == ["data", "meta"]
    with host.wizard_without_root() as choose:
        user = re.search(r"page Installation .* the user with the id (\d+)", choose(disk))[1]
        command = re.search("`sudo (chown [^`]+)`", manual)[1]
        command = command.replace("ID", user).replace("FOLDER", str(disk))
        subprocess.run(command.split(), check=True)
        assert "Continue as the box that used this disk" in choose(disk)
        host.curl(3903, "/setup/cluster", "--data", "cluster=new")
        assert "photos" in host.command("bucket", "list")


def test_the_log_names_the_variables_that_a_box_ignores(host):
    config, token = host.folder / "box/garage.toml", "4f9c2a7e51b0d6c3" * 4
    ignored = {
        "GARAGE_RPC_SECRET": token,
        "GARAGE_ADMIN_TOKEN_FILE": host.folder / "token",
        "GARAGE_METRICS_TOKEN": token,
        "GARAGE_CONFIG_FILE": host.folder / "other.toml",
    }
    with host.appliance("env", *(f"{name}={value}" for name, value in ignored.items())):
        log = host.log.read_text()
    assert re.findall(rf"(GARAGE_\w+) .* is ignored: .* {config}", log) == list(ignored)
    assert token not in log
    config.write_text(config.read_text().replace("[admin]", f'[admin]\nmetrics_token = "{token}"'))
    (host.folder / "cookies").unlink()  # The owner's login would open /metrics too.
    with host.appliance("env", f"GARAGE_CONFIG_FILE={config}"):
        status = ("-o", "/dev/null", "-w", "%{http_code}")
        assert host.curl(3903, "/metrics", *status) == "403"
        assert host.curl(3903, "/metrics", *status, "-H", f"Authorization: Bearer {token}") == "200"
        assert "is ignored" not in host.log.read_text()
