"""Real Git repositories on this machine, and what the gates of phase 0 make of them."""

from __future__ import annotations

import os
import subprocess
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.requests import HostCommand, NoResponse
from rke2_acceptance.transport import workstation
from rke2_acceptance.transport.errors import TransportError
from selftests.components.world import AT, wetopi

if TYPE_CHECKING:
    from pathlib import Path


_CAP = 1 << 20
_WHO = {
    f"GIT_{who}_{what}": value
    for who in ("AUTHOR", "COMMITTER")
    for what, value in (("NAME", "ada"), ("EMAIL", "ada@lab"), ("DATE", "2026-08-30T00:00:00Z"))
}
ROLES = ("rke2-server", "rke2-agent")


class Here:
    """Asks the controller for real: this machine."""

    def send(self, requests):
        return {request: self._answer(request) for request in requests}

    refresh = send

    def _answer(self, request):
        assert isinstance(request, HostCommand)
        try:
            return workstation.run_local_command(request, _CAP)
        except TransportError as error:
            return NoResponse(request, str(error), AT, 0.0)


@dataclass
class Checkout:
    """An infrastructure checkout with a fix on its reviewed line, made commit by commit."""

    path: Path
    commits: list[str] = field(default_factory=list)

    def git(self, *words, stdin=b""):
        environment = {**os.environ, **_WHO, "GIT_CONFIG_GLOBAL": os.devnull}
        return subprocess.run(
            ["git", "-C", str(self.path), *words],
            check=True,
            capture_output=True,
            input=stdin,
            env=environment,
        ).stdout.decode(errors="replace")

    def write(self, path, text):
        (self.path / path).parent.mkdir(parents=True, exist_ok=True)
        (self.path / path).write_text(text)

    def commit(self, message, **files):
        for path, text in files.items():
            self.write(path, text)
        self.git("add", "-A")
        self.git("commit", "-q", "--allow-empty", "-m", message)
        self.commits.append(self.git("rev-parse", "HEAD").strip())
        return self.commits[-1]

    def fetch(self, commit="HEAD"):
        """Let origin/main be that commit, as if it had been fetched."""
        self.git("update-ref", "refs/remotes/origin/main", commit)

    def cluster(self, **paths):
        commits = {"infrastructure": self.commits[1][:10], "docs": self.commits[1][:10]}
        return replace(
            wetopi(),
            commits=commits,
            controller={"infrastructure": self.path, "docs": self.path, **paths},
        )


def made(path):
    """A clean checkout on the reviewed line: begin, fix, more."""
    path.mkdir(parents=True)
    checkout = Checkout(path)
    checkout.git("init", "-q", "-b", "main")
    checkout.commit("Begin", **{".gitignore": "node-token\n", "README.md": "begin\n"})
    tasks = {f"ansible/roles/{role}/tasks/main.yml": "fix\n" for role in ROLES}
    checkout.commit("Fix", **tasks)
    checkout.commit("More", **{"ansible/site.yml": "---\n"})
    checkout.fetch()
    return checkout


def verdict(judge):
    """PASS, FAIL or UNKNOWN, and why."""
    try:
        findings = judge()
    except InconclusiveError as undecided:
        return "UNKNOWN", str(undecided)
    return ("FAIL" if findings else "PASS"), "; ".join(findings)


def clone(checkout, *words):
    """A clone of it beside it."""
    target = checkout.path.with_name("clone")
    checkout.git("clone", "-q", *words, f"file://{checkout.path}", str(target))
    return Checkout(target, checkout.commits)
