"""A mount namespace with an empty /srv, so that no mount outlives its test."""

import subprocess
from pathlib import Path


class MountNamespace:
    def __init__(self, stack):
        script = "mount -t tmpfs none /srv && mount --make-shared /srv && echo && read line"
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        holder = subprocess.Popen(["unshare", "--mount", "sh", "-c", script], **pipes)
        assert stack.enter_context(holder).stdout.readline()
        self.inside = ("nsenter", f"--mount=/proc/{holder.pid}/ns/mnt")
        """Runs the command that follows it in the namespace."""
        self.root = Path(f"/proc/{holder.pid}/root")

    def must(self, *words):
        """Run a command that has to succeed, and return its output."""
        done = subprocess.run([*self.inside, *words], capture_output=True, text=True, timeout=120)
        assert not done.returncode, done
        return done.stdout.strip()
