"""Pins a release: records its interface, and keeps data directories that it wrote.

    python -m tests.release.pin COMMIT [ARCHIVE...]

Run this in a checkout whose `garage_lite/` is that of COMMIT, before anything else changes. It
writes `pinned/COMMIT/`, which the tests pick up.

The data of every release must open in all later ones, so never edit, regenerate or delete an
archive. Name only the archives that hold what the release newly stores, because each one adds to
the size of the repository and to the time of the tests. Without names, all archives are written. A
later run can add an archive that the release lacks.

Only the previous release has lists of names, and only its program runs beside the new one. So
finish with these steps:

1. Set `PREVIOUS_RELEASE` in archives.py to COMMIT, and delete the lists of the release before it.
   Its `version.txt` stays.
2. Empty `REMOVED` in test_interface.py, because the new lists lack those names.
3. Raise `__version__`, because the updater refuses a version that is installed already. In
   core/wire/hello.py, set `PREVIOUS_VERSION` to the pinned version, and raise `WIRE_VERSION`.
4. Add the release to the table in docs/formats.md, and delete the code that the same page lists as
   needed only by the release before it.

These are the files of a release:

    version.txt                      the version that it reports
    other *.txt                      the interface, one name per line (see interface.py)
    single.tar.xz, cluster.tar.xz    the directories of a wizard-made node and of three nodes
    single.json, cluster.json        their test credentials, recovery kit and recorded answers
    friends.tar.xz, friends.json     two friends, and an encrypted backup (see backups.py)
    loss.tar.xz, loss.json           a node with an unaccepted loss, and its backup (the same)
    unfinished.tar.xz, .json         a node that was killed during its jobs (see unfinished.py)
    absence.tar.xz, .json            a cluster with a node that was off for a month (see absence.py)
    household.tar.xz, .json          a file index, a drive's key and an import (see household.py)
    handover.tar.xz, .json           a layout change that waits for a handover (see removals.py)
    outdated.tar.xz, .json           an outdated node, and one that went on without it (the same)
    tombstones.tar.xz, .json         a cluster with marked tombstones (see tombstones.py)
    drive.tar.xz, .json              a mass-change alert, and unfinished saves (see drive.py)
    histories.tar.xz, .json          renames, authors, and interrupted jobs (see histories.py)
    rejoined.tar.xz, .json           a cluster with a node that joined again (see set_aside.py)
    retiring.tar.xz, .json           a retiring node with its copy, and its successor (the same)
    alone.tar.xz, .json              such a node that went on without its successor (the same)

single.tar.xz also holds a backup of its node.

Nodes store their paths, addresses and host name. The script therefore runs in private mount,
network and UTS namespaces (see unshare(1)), where none of these come from the real machine.
"""

import json
import socket
import subprocess
import sys
import time
from pathlib import Path

from garage_lite import __version__
from tests.cluster.processes import ProcessCluster
from tests.e2e.browser import PASSWORD
from tests.release import (
    absence,
    backups,
    drive,
    histories,
    household,
    interface,
    removals,
    set_aside,
    tombstones,
    unfinished,
)
from tests.release.answers import changed_answers
from tests.release.archives import BACKUP_FOLDER, PINNED, pack, releases_with
from tests.release.dataset import AFTER_SNAPSHOT
from tests.release.features import remote_server
from tests.release.nodes import ROOT, TreeNode, WizardNode, post_form, program
from tests.release.people import LONG_INVITATIONS, PeopleDataset

SCRATCH = Path("/srv")
HOST_NAME = "pinned"
RPC_PORT = 11_901
"""Below the ports that tests use, because a pinned node dials its peers' old addresses."""
WRITERS = {
    "friends": backups.write_friends,
    "loss": backups.write_loss,
    "unfinished": unfinished.write_unfinished,
    "absence": absence.write_absence,
    "household": household.write_household,
    "handover": removals.write_handover,
    "outdated": removals.write_outdated,
    "tombstones": tombstones.write_tombstones,
    "drive": drive.write_drive,
    "histories": histories.write_histories,
    "rejoined": set_aside.write_rejoined,
    "retiring": set_aside.write_retiring,
    "alone": set_aside.write_alone,
}
"""Each fills a directory, and returns the entries to archive and their manifest."""
ARCHIVES = ("single", "cluster", *WRITERS)


def write_interface(target):
    lists = interface.names_in_source()
    with interface.running_node(SCRATCH / "interface") as node:
        lists |= {name: set(names(node)) for name, names in interface.FROM_NODE.items()}
    for name, entries in lists.items():
        (target / f"{name}.txt").write_text("".join(f"{entry}\n" for entry in sorted(entries)))


def fill(node, metadata_dirs, peer=None, settle=lambda: None):
    """Write the data set, with rows in both SSTables and the WAL, and return its manifest."""
    data = PeopleDataset(node)
    data.write_catalog()
    data.write_feature_catalog()
    data.write_accounts()
    data.write_objects("sstable")
    data.write_feature_objects("sstable")
    for number in range(40):
        data.write_filler(number)
        time.sleep(0.2)
        if all(any(path.glob("metalog/segment-*")) for path in metadata_dirs):
            break
    else:
        raise AssertionError("the memtable was never flushed")
    data.change_catalog()
    data.change_objects("sstable")
    data.write_site()
    data.write_objects("wal")
    data.change_objects("wal")
    data.admin("RotateClusterKey")
    data.write_feature_objects("wal")
    data.write_links(PASSWORD)
    data.write_account_links(PASSWORD)
    data.change_accounts()
    if peer:
        data.revoke_through(peer)
    data.write_bucket_settings()
    data.write_history()
    with remote_server(node.directory.with_name(f"{node.directory.name}-remote")) as remote:
        data.write_transfers(remote.node)
    kit = data.admin("CreateRecoveryKit")
    saved = [key["id"] for key in data.ask("ListClusterKeys")["keys"]]
    data.admin("MarkClusterKeysSaved", {"ids": saved})
    data.expect("/v2/ListRecoveryKits", api="admin")
    settle()
    assert not data.admin("CreateMetadataSnapshot", node="*")["error"]
    data.call("PUT", AFTER_SNAPSHOT["path"], b"later")
    return {
        "password": PASSWORD,
        "credentials": data.credentials,
        "kit": {**kit, "node": node.cli("node", "id", "-q").strip().partition("@")[0]},
        "unfinished": data.unfinished,
        "features": data.facts,
        "answers": data.record(),
    }


def write_single(target):
    directory = SCRATCH / "single"
    directory.mkdir()
    node = WizardNode(directory)
    node.program = program(ROOT, LONG_INVITATIONS)
    try:
        node.start()
        node.set_up(finish=True)
        node.stop()
        with node.config.open("a") as config:  # the wizard does not offer K2V
            config.write(f'\n[k2v_api]\napi_bind_addr = "127.0.0.1:{node.k2v_port}"\n')
        node.start()
        manifest = fill(node, [node.storage / "meta"])
        node.cli("backup", "create", str(directory / BACKUP_FOLDER))
        node.stop()
    finally:
        node.kill()
    ports = {name: port for name, port in vars(node).items() if name.endswith("_port")}
    pack(directory, ["state", "disk", BACKUP_FOLDER], target / "single.tar.xz")
    write_manifest(target / "single.json", directory=str(directory), ports=ports, **manifest)


def write_cluster(target):
    directory = SCRATCH / "cluster"
    directory.mkdir()
    nodes = [TreeNode(directory / f"node{number}") for number in range(3)]
    addresses = [(f"127.21.0.{number + 1}", RPC_PORT) for number in range(3)]
    for node, (host, port) in zip(nodes, addresses, strict=True):
        node.preamble = LONG_INVITATIONS
        node.extra_settings = "rpc_bind_outgoing = true\n"
        node.configure(bind=host, rpc=port, public=f"{host}:{port}")
    cluster, first = ProcessCluster(nodes), nodes[0]
    try:
        cluster.start()
        code = first.cli("setup-code", "--directory", str(first.directory / "meta")).strip()
        assert post_form(first, "/setup/claim", code=code, password=PASSWORD).status == 303
        metadata_dirs = [node.directory / "meta" for node in nodes]
        manifest = fill(first, metadata_dirs, nodes[1], cluster.settle)
        for node in nodes:
            assert not (changed := changed_answers(node, manifest)), changed
        ids = [node.id() for node in nodes]
        cluster.settle()
        for node in nodes:
            node.stop()
    finally:
        cluster.stop()
    names = [f"{node.directory.name}/{name}" for node in nodes for name in ("meta", "data")]
    pack(directory, names, target / "cluster.tar.xz")
    write_manifest(target / "cluster.json", nodes=ids, addresses=addresses, **manifest)


def write_archive(target, name, write):
    directory = SCRATCH / name
    directory.mkdir()
    names, manifest = write(directory)
    pack(directory, names, target / f"{name}.tar.xz")
    write_manifest(target / f"{name}.json", directory=str(directory), **manifest)


def write_manifest(path, answers, **fields):
    """Write JSON with one line per answer."""
    head = "".join(f"{json.dumps(name)}: {json.dumps(value)},\n" for name, value in fields.items())
    lines = ",\n".join(json.dumps(answer) for answer in answers)
    path.write_text(f'{{\n{head}"answers": [\n{lines}\n]\n}}\n')


def write_release(commit, archives):
    """Write the files of a release. This must run in the namespaces that `main` creates."""
    socket.sethostname(HOST_NAME)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8g", "tmpfs", SCRATCH], check=True)
    target = PINNED / commit
    if not target.exists():
        target.mkdir()
        (target / "version.txt").write_text(f"{__version__}\n")
        write_interface(target)
    for name in archives:
        if name == "single":
            write_single(target)
        elif name == "cluster":
            write_cluster(target)
        else:
            write_archive(target, name, WRITERS[name])


def main(commit, *archives):
    if unknown := [name for name in archives if name not in ARCHIVES]:
        sys.exit(f"unknown archive {unknown[0]}: choose from {', '.join(ARCHIVES)}")
    if subprocess.call(["git", "diff", "--quiet", commit, "--", "garage_lite"], cwd=ROOT):
        sys.exit(f"garage_lite/ differs from {commit}: check that commit out first")
    archives = archives or ARCHIVES
    if pinned := [name for name in archives if commit in releases_with(name)]:
        sys.exit(f"{commit} has the archive {pinned[0]} already")
    unshare = ["unshare", "--map-root-user", "--mount", "--net", "--uts"]
    call = f"write_release({commit!r}, {archives!r})"
    script = f"from {__spec__.name} import write_release; {call}"
    sys.exit(subprocess.call([*unshare, sys.executable, "-c", script], cwd=ROOT))


if __name__ == "__main__":
    main(*sys.argv[1:])
