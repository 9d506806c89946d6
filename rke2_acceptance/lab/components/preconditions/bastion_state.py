"""The state of the bastion apart from its files: checkouts, Helm releases and tool versions."""

from dataclasses import dataclass, field

# These versions are from handbook 2.1. In the lab, kubectl always has RKE2's version.
TOOL_VERSIONS = {
    "ansible-core": "2.21.3",
    "cilium-cli": "v0.19.1",
    "helm": "v3.19.0",
    "hubble-cli": "v0.13.6",
}


@dataclass(slots=True)
class HelmRelease:
    """A Helm release at its latest revision."""

    name: str
    chart: str
    app_version: str
    namespace: str = "kube-system"
    status: str = "deployed"


@dataclass(slots=True)
class GitRepository:
    """A Git checkout on a host, modelled as far as the queries need."""

    # The parent of each commit that the checkout has.
    parents: dict[str, str | None]
    head: str
    # The commit of origin/main, or None if it was never fetched.
    origin_main: str | None
    # The lines of `git status --porcelain`.
    changes: list[str] = field(default_factory=list)
    # The lines of `git ls-files -v` for files whose changes Git ignores.
    assume_unchanged: list[str] = field(default_factory=list)
    shallow: bool = False

    def list_ancestors(self, commit: str) -> list[str]:
        """Return the commit and its ancestors, newest first."""
        parent = self.parents.get(commit)
        return [commit, *(self.list_ancestors(parent) if parent else ())]

    def resolve_revision(self, name: str) -> str | None:
        """Return the commit that the name refers to, or None if it is unknown or ambiguous."""
        refs = {"HEAD": self.head, "origin/main": self.origin_main, "main": self.head}
        matches = [commit for commit in self.parents if commit.startswith(name) and len(name) >= 4]
        return refs.get(
            name.removeprefix("refs/remotes/"), matches[0] if len(matches) == 1 else None
        )


@dataclass(slots=True)
class BastionState:
    """The state of ops01 that is not stored in files."""

    # The key is the host name and the directory.
    repositories: dict[tuple[str, str], GitRepository] = field(default_factory=dict)
    # How many of the newest commits the workstation's infrastructure checkout has not pulled.
    workstation_missing_commits: int = 0
    # The releases that Helm finds in the cluster.
    releases: list[HelmRelease] = field(default_factory=list)
    # The version that each program reports.
    versions: dict[str, str] = field(default_factory=TOOL_VERSIONS.copy)
