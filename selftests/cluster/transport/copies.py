"""Two hosts that run real commands, and a file that is copied from one to the other."""

import os

from rke2_acceptance.cluster.transport.copy_plan import FileCopy
from rke2_acceptance.cluster.transport.file_transfer import FileCopier
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.shells import ShellHost

SIZE = 3 * 1024 * 1024 + 32
NAME = "pre-addons-fase6-rke-cp01-1796044509"


class CopySite:
    """A site whose bastion and first server run real commands."""

    def __init__(self, site, folder):
        self.site = site
        self.hosts = []
        accepted = [site.user_key.convert_to_public()]
        for old in (site.bastion, site.cp01):
            home = folder / f"home{len(self.hosts)}"
            old.stop()
            new = ShellHost(old.host_keys, accepted, forwards=old.forwards, home=home)
            self.hosts.append(new)
            new.start()
        self.bastion, self.cp01 = self.hosts
        site.bastion, site.cp01 = self.bastion, self.cp01
        self.bastion.forwards["10.72.0.21", 22] = self.cp01.port
        site.write_known_hosts()
        self.original = folder / "snapshots" / NAME
        self.original.parent.mkdir()
        self.original.write_bytes(os.urandom(SIZE))
        self.folder = self.bastion.home / "rke2-snapshots"
        self.progress = []
        self.sent = []
        self.evidence = []

    @property
    def copy(self):
        return FileCopy(
            "rke-cp01", str(self.original), SIZE, BASTION, "~/rke2-snapshots", NAME, 20.0, 5.0
        )

    @property
    def part(self):
        return self.folder / f"{NAME}.part"

    @property
    def other_files(self):
        """Return the content of the other files in the directory, keyed by name suffix."""
        paths = {path.name.removeprefix(NAME): path for path in self.folder.iterdir()}
        return {name: path.read_bytes() for name, path in paths.items() if name}

    def put(self, path, content):
        self.folder.mkdir(mode=0o700, exist_ok=True)
        path.write_bytes(content)

    def replace(self, host, tool, script):
        path = host.home / "bin" / tool
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    def run(self, copy=None):
        copier = FileCopier(
            self.site.link(),
            on_progress=lambda *report: self.progress.append(report),
            before_change=self.sent.append,
            record_evidence=self.evidence.append,
        )
        return copier.copy(copy or self.copy)

    def is_complete(self):
        copied = self.folder / NAME
        return (
            copied.read_bytes() == self.original.read_bytes()
            and not self.part.exists()
            and (copied.stat().st_mode & 0o777, self.folder.stat().st_mode & 0o777)
            == (0o600, 0o700)
        )
