"""Helpers that create real Git repositories and run the checks of phase 0 on them."""

import os
import subprocess
from dataclasses import dataclass, field, replace
from pathlib import Path

from rke2_acceptance.cluster.queries.requests import HostCommand, NoResponse
from rke2_acceptance.cluster.transport import workstation
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from selftests.components.world import AT, wetopi

_MAX_OUTPUT_BYTES = 1 << 20
_GIT_IDENTITY = {
    f"GIT_{role}_{key}": value
    for role in ("AUTHOR", "COMMITTER")
    for key, value in (("NAME", "ada"), ("EMAIL", "ada@lab"), ("DATE", "2026-08-30T00:00:00Z"))
}
ROLES = ("rke2-server", "rke2-agent")


class LocalClient:
    """A client that really runs workstation commands on this machine."""

    def send(self, requests):
        return {request: self._answer(request) for request in requests}

    refresh = send

    def _answer(self, request):
        assert isinstance(request, HostCommand)
        try:
            return workstation.run_local_command(request, _MAX_OUTPUT_BYTES)
        except TransportError as error:
            return NoResponse(request, str(error), AT, 0.0)


@dataclass
class Checkout:
    """An infrastructure checkout that a test builds commit by commit."""

    path: Path
    commits: list[str] = field(default_factory=list)

    def git(self, *arguments, stdin=b""):
        environment = {**os.environ, **_GIT_IDENTITY, "GIT_CONFIG_GLOBAL": os.devnull}
        return subprocess.run(
            ["git", "-C", str(self.path), *arguments],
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
        """Point origin/main at the commit, as if it had been fetched."""
        self.git("update-ref", "refs/remotes/origin/main", commit)

    def cluster(self, **paths):
        commits = {"infrastructure": self.commits[1][:10], "docs": self.commits[1][:10]}
        return replace(
            wetopi(),
            commits=commits,
            controller={"infrastructure": self.path, "docs": self.path, **paths},
        )


def make_checkout(path):
    """Create a clean checkout on origin/main with three commits, the second being the fix."""
    path.mkdir(parents=True)
    checkout = Checkout(path)
    checkout.git("init", "-q", "-b", "main")
    checkout.commit("Begin", **{".gitignore": "node-token\n", "README.md": "begin\n"})
    tasks = {f"ansible/roles/{role}/tasks/main.yml": "fix\n" for role in ROLES}
    checkout.commit("Fix", **tasks)
    checkout.commit("More", **{"ansible/site.yml": "---\n"})
    checkout.fetch()
    return checkout


def get_outcome(check):
    """Run the check, and return PASS, FAIL or UNKNOWN with its message."""
    try:
        findings = check()
    except InconclusiveError as error:
        return "UNKNOWN", str(error)
    return ("FAIL" if findings else "PASS"), "; ".join(findings)


def clone(checkout, *arguments):
    """Clone the checkout into a sibling directory."""
    target = checkout.path.with_name("clone")
    checkout.git("clone", "-q", *arguments, f"file://{checkout.path}", str(target))
    return Checkout(target, checkout.commits)
