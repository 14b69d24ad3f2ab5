"""Starts this tree's program by forking a server that has already imported a node's modules.

Those imports take a second, which is most of a short-lived node's CPU time. The result is still a
child process of the test, with its own pipes, signals and exit status. But it shares memory and the
hash seed with the server, so tests of memory, imports or the start itself must not fork.
"""

import contextlib
import ctypes
import functools
import gc
import importlib
import inspect
import json
import os
import runpy
import socket
import subprocess
import sys
import threading

FOLDERS = ("appliance", "clients", "disks", "durability", "e2e", "release", "services", "web")
"""The folders whose tests fork with `--selection`. No other run forks."""
EXCEPTIONS = ("tests/e2e/test_files.py", "tests/services/backup/test_commands.py")
"""These measure a node's memory or imports."""
COMMANDS = [(sys.executable, "-m", "garage_lite")]
"""How the commands begin that may be forked."""

_PR_SET_CHILD_SUBREAPER = 36
_STREAMS = ("p2cread", "c2pwrite", "errwrite")
_PIPE_ENDS = (*_STREAMS, "p2cwrite", "c2pread", "errread")
_UNSUPPORTED = ("cwd", "preexec_fn", "pass_fds", "start_new_session", "uid", "gid")
_execute_child = subprocess.Popen._execute_child


def may_fork(file):
    return file.startswith(tuple(f"tests/{name}/" for name in FOLDERS)) and file not in EXCEPTIONS


def _surroundings(environment):
    """What may affect the imports. The program reads its own variables later."""
    own = ("GARAGE_", "BACKUP_", "PYTEST_")
    return os.getcwd(), {name: x for name, x in environment.items() if not name.startswith(own)}


@contextlib.contextmanager
def fork_server(node_environment):
    """Provide a replacement for `Popen._execute_child`.

    A command starts in the usual way if a test has changed its `_surroundings`.
    """
    usual = _surroundings(os.environ), _surroundings(os.environ | node_environment)
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    adopt_orphans = functools.partial(ctypes.CDLL(None).prctl, _PR_SET_CHILD_SUBREAPER)
    lock = threading.Lock()

    def execute_child(process, *arguments):
        given = inspect.signature(_execute_child).bind(process, *arguments).arguments
        words = tuple(map(str, process.args)) if isinstance(process.args, list | tuple) else ()
        environment = dict(os.environ if given["env"] is None else given["env"])
        if (
            not any(words[: len(command)] == command for command in COMMANDS)
            or any(given[name] for name in _UNSUPPORTED)
            or max(given["umask"], given["process_group"]) >= 0
            or _surroundings(environment) not in usual
        ):
            _execute_child(process, *arguments)
            return
        streams = [own if given[name] < 0 else given[name] for own, name in enumerate(_STREAMS)]
        mounts = f"/proc/{threading.get_native_id()}/ns/mnt"
        with lock:
            adopt_orphans(1)
            socket.send_fds(ours, [json.dumps([words, environment, mounts]).encode()], streams)
            process.pid, process._child_created = int(ours.recv(20)), True
            assert ours.recv(20) == b"adopted"
            adopt_orphans(0)
        # This fails if the process is not our child, for which Popen would report status 0.
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        process._close_pipe_fds(**{name: given[name] for name in _PIPE_ENDS})

    with subprocess.Popen([sys.executable, "-P", __file__], stdin=theirs), ours:
        theirs.close()
        yield execute_child


def _enter(mounts):
    """Enter the test's mount namespace, if it has its own."""
    if not os.path.samefile(mounts, "/proc/self/ns/mnt"):
        directory = os.getcwd()
        with open(mounts) as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
        os.chdir(directory)


def _serve():
    """Return a request in each new process. Its parent exits, so that the test adopts it."""
    with socket.socket(fileno=os.dup(0)) as tests:
        while True:
            request, streams, _, _ = socket.recv_fds(tests, 2**20, len(_STREAMS))
            if not request:
                sys.exit()
            if not (parent := os.fork()):
                words, environment, mounts = json.loads(request)
                _enter(mounts)
                if child := os.fork():
                    tests.send(b"%d" % child)
                    os._exit(0)
                for own, stream in enumerate(streams):
                    os.dup2(stream, own)
                    os.close(stream)
                return words, environment
            for stream in streams:
                os.close(stream)
            assert os.waitpid(parent, 0)[1] == 0
            tests.send(b"adopted")


if __name__ == "__main__":
    sys.path.insert(0, os.getcwd())
    importlib.import_module("garage_lite.server.main")
    gc.freeze()
    (_, option, target, *sys.argv[1:]), variables = _serve()
    os.environ.clear()
    os.environ.update(variables)
    if option == "-m":
        runpy.run_module(target, run_name="__main__", alter_sys=True)
    else:
        exec(target, {})
