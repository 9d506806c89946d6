"""The state of the bastion apart from its files."""

from dataclasses import dataclass, field

from rke2_acceptance.lab.components.cilium.releases import HelmRelease

# Handbook 2.1; the version of kubectl is that of RKE2's, as everywhere in the lab.
TOOL_VERSIONS = {
    "ansible-core": "2.21.3",
    "cilium-cli": "v0.19.1",
    "helm": "v3.19.0",
    "hubble-cli": "v0.13.6",
}


@dataclass(slots=True)
class GitRepository:
    """A Git checkout on a host, as far as questions about it go."""

    parents: dict[str, str | None]  # the commits that are known here, each with the one before it
    head: str
    origin_main: str | None  # origin/main
    changes: list[str] = field(default_factory=list)  # lines of `git status --porcelain`
    assume_unchanged: list[str] = field(
        default_factory=list
    )  # of `git ls-files -v`: what Git overlooks
    shallow: bool = False

    def resolve_revision(self, name: str) -> str | None:
        """The commit that a name means; None if there is none, or more than one."""
        known = {"HEAD": self.head, "origin/main": self.origin_main, "main": self.head}
        found = [commit for commit in self.parents if commit.startswith(name) and len(name) >= 4]
        return known.get(name.removeprefix("refs/remotes/"), found[0] if len(found) == 1 else None)


@dataclass(slots=True)
class BastionState:
    """What lies on ops01 and is more than files."""

    repositories: dict[tuple[str, str], GitRepository] = field(default_factory=dict)  # host, folder
    releases: list[HelmRelease] = field(default_factory=list)  # what Helm finds in the cluster
    versions: dict[str, str] = field(default_factory=TOOL_VERSIONS.copy)  # what the programs say
