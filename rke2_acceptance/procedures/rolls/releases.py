"""What `releases.yaml` says about RKE2's releases, and the path from one release to another."""

import re
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from rke2_acceptance.common.workstation.yaml_loader import load_yaml
from rke2_acceptance.procedures.rolls.version import Rke2Version

RELEASES_FILE: Final = Path(__file__).with_name("releases.yaml")
_ETCD_VERSION: Final = re.compile(r"v?(\d{1,4})\.(\d{1,4})\.(\d{1,4})", re.ASCII)


class EtcdVersion(NamedTuple):
    """A version of etcd."""

    major: int
    minor: int
    patch: int

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a version such as `3.6.14` or `v3.6.14-k3s1`, or raise `ValueError`."""
        if (match := _ETCD_VERSION.match(text)) is None:
            message = "expected a version of etcd such as 3.6.14"
            raise ValueError(message)
        return cls(*map(int, match.groups()))

    @property
    def series(self) -> str:
        """Return the minor version, such as `3.6`."""
        return f"{self.major}.{self.minor}"

    def __str__(self) -> str:
        return f"{self.series}.{self.patch}"


@dataclass(frozen=True, slots=True)
class ReleaseRange:
    """Consecutive releases of one minor version that come with the same etcd."""

    first: Rke2Version
    last: Rke2Version
    etcd: EtcdVersion
    source: str
    prime_only: bool = False


@dataclass(frozen=True, slots=True)
class EtcdUpgrade:
    """The version that every member must run before an upgrade to `to` or later."""

    to: EtcdVersion
    requires: EtcdVersion
    source: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A change that applies from one release on."""

    since: Rke2Version
    source: str

    def applies_to(self, version: Rke2Version) -> bool:
        """Return whether the version, or the release whose candidate it is, has the change."""
        return replace(version, candidate=None) >= self.since


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedSetting(Change):
    """A setting with which a node no longer starts. The data file describes the fields."""

    key: str
    advice: str
    flag: str = ""
    only_value: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RetiredWorkload(Change):
    """A workload that RKE2 no longer bundles, named as `Deployment namespace/name`."""

    workload: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DroppedCrdVersion:
    """Releases whose chart lacks a version of its CRDs. The data file describes the fields."""

    first: Rke2Version
    source: str
    last: Rke2Version | None = None
    previous: Rke2Version | None = None
    retries_since: Rke2Version | None = None

    def uninstalls_chart(self, version: Rke2Version) -> bool:
        """Return whether this release uninstalls the chart when its upgrade fails."""
        return self.retries_since is None or version < self.retries_since


@dataclass(frozen=True, slots=True)
class Releases:
    """The content of the data file."""

    releases: tuple[ReleaseRange, ...]
    etcd_upgrades: tuple[EtcdUpgrade, ...]
    removed_settings: tuple[RemovedSetting, ...]
    retired_workloads: tuple[RetiredWorkload, ...]
    cgroup_v1_refused: Change
    without_group_snapshot_alpha: tuple[DroppedCrdVersion, ...]

    @property
    def newest(self) -> Rke2Version:
        """Return the newest release that is known."""
        return self.releases[-1].last

    @property
    def public(self) -> list[ReleaseRange]:
        """Return the releases that anyone can download."""
        return [row for row in self.releases if not row.prime_only]

    def find_latest(self, minor: int) -> Rke2Version | None:
        """Return the newest public release of a minor version, if any is known."""
        return max((row.last for row in self.public if row.last.minor == minor), default=None)

    def is_listed(self, version: Rke2Version) -> bool:
        """Return whether a row has the release, so that its etcd is known and not assumed."""
        return any(row.first <= version <= row.last for row in self.releases)

    def is_prime_only(self, version: Rke2Version) -> bool:
        """Return whether the release is known to be only for customers of Rancher Prime."""
        return any(row.prime_only and row.first <= version <= row.last for row in self.releases)

    def is_retired(self, workload: str, version: Rke2Version) -> bool:
        """Return whether this release of RKE2 uninstalls the workload."""
        rows = [
            row
            for row in self.retired_workloads
            if row.workload == workload and row.since.minor <= version.minor
        ]
        return bool(rows) and all(row.applies_to(version) for row in rows)

    def find_dropped_crd_version(self, version: Rke2Version) -> DroppedCrdVersion | None:
        """Return the release's row if its chart lacks v1alpha1 of the group snapshot CRDs."""
        version = replace(version, candidate=None)
        rows = self.without_group_snapshot_alpha
        if version >= rows[-1].first:
            return rows[-1]
        for row in rows:
            if row.first.minor == version.minor and row.first <= version <= (row.last or version):
                return row
        return None

    def get_etcd(self, version: Rke2Version) -> EtcdVersion:
        """Return the etcd of a release. An unknown release is taken to have its neighbour's."""
        version = replace(version, candidate=None)
        same_minor = [row for row in self.releases if row.first.minor == version.minor]
        rows = same_minor or self.releases
        earlier = [row for row in rows if row.first <= version]
        return (earlier[-1] if earlier else rows[0]).etcd

    def find_unmet_upgrade(self, running: EtcdVersion, target: Rke2Version) -> EtcdUpgrade | None:
        """Return the first requirement that keeps this etcd from going straight to the target's."""
        wanted = self.get_etcd(target)
        for upgrade in self.etcd_upgrades:
            if upgrade.to <= wanted and running < upgrade.requires:
                return upgrade
        return None

    def plan_path(
        self, current: Rke2Version, target: Rke2Version, etcd: EtcdVersion | None
    ) -> list[str]:
        """Return the releases to install in turn, which end with the target.

        Args:
            current: The oldest version that a node runs.
            target: The version to reach.
            etcd: The oldest version that a member runs, or None for an external datastore.
        """
        path: list[str] = []
        # Nothing is known about the steps beyond the data, and the target may be absurdly far.
        last_minor = min(target.minor, max(self.newest.minor, current.minor) + 2)
        for minor in [*range(current.minor + 1, last_minor), target.minor]:
            release = target if minor == target.minor else self.find_latest(minor)
            if release is None:
                is_beyond = minor > self.newest.minor and minor + 1 < target.minor
                suffix = " and of each later minor version" if is_beyond else ""
                path.append(f"the latest release of v{target.major}.{minor}{suffix}")
                continue
            if etcd and (step := self._find_etcd_step(current, release, etcd)):
                path.append(self._describe_step(step))
            path.append(str(target) if release == target else self._describe_step(release))
            current = release
            etcd = etcd and self.get_etcd(release)
        return path

    def _describe_step(self, release: Rke2Version) -> str:
        """Return a release on the way to the target, with any patch that is newer than the data."""
        # A later release that is known was passed over for a reason, such as being only for Prime.
        if any(row.last > release for row in self.releases if row.last.minor == release.minor):
            return str(release)
        return f"the latest v{release.major}.{release.minor}, at least {release}"

    def _find_etcd_step(
        self, current: Rke2Version, target: Rke2Version, etcd: EtcdVersion
    ) -> Rke2Version | None:
        """Return a release between the two that has the etcd that the target's requires."""
        if (upgrade := self.find_unmet_upgrade(etcd, target)) is None:
            return None
        steps = [
            row.last
            for row in self.public
            if current < row.last < target and upgrade.requires <= row.etcd < upgrade.to
        ]
        # A patch release of the running minor version changes the least.
        step = max(steps, key=lambda step: (-step.minor, step), default=None)
        dropped = self.find_dropped_crd_version(step) if step else None
        # A mere step must not put the cluster's VolumeSnapshots at risk.
        if dropped and dropped.previous and current < dropped.previous:
            return dropped.previous
        return step


@cache
def load_releases(path: Path = RELEASES_FILE) -> Releases:
    """Return what is known about the releases."""
    document = load_yaml(path.read_bytes())
    return Releases(
        tuple(ReleaseRange(**_parse_row(row)) for row in document["releases"]),
        tuple(EtcdUpgrade(**_parse_row(row)) for row in document["etcd_upgrades"]),
        tuple(RemovedSetting(**_parse_row(row)) for row in document["removed_settings"]),
        tuple(RetiredWorkload(**_parse_row(row)) for row in document["retired_workloads"]),
        Change(**_parse_row(document["cgroup_v1_refused"])),
        tuple(
            DroppedCrdVersion(**_parse_row(row)) for row in document["without_group_snapshot_alpha"]
        ),
    )


def _parse_row(row: dict[str, str]) -> dict[str, Any]:
    """Return a row of the data file with its versions parsed."""
    parsed: dict[str, Any] = dict(row)
    for key in row.keys() & {"first", "last", "since", "previous", "retries_since"}:
        parsed[key] = Rke2Version.parse(row[key])
    for key in row.keys() & {"etcd", "to", "requires"}:
        parsed[key] = EtcdVersion.parse(row[key])
    return parsed
