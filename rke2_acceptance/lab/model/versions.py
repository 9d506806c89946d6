"""The versions of RKE2 on one node. An upgrade changes them one layer at a time."""

import re
from dataclasses import dataclass
from datetime import date, datetime, timedelta

RANCHER_REGISTRY = "index.docker.io/rancher/"
_FIRST_RELEASE_WITH_ETCD_3_6 = (1, 33, 11)


@dataclass(slots=True)
class Rke2Installation:
    """The version of each layer of RKE2 on a node, in the order in which an upgrade changes them.

    The manifests and the mirror pods have no field, because they are files and API objects.

    Attributes:
        binary: The version of the binary on disk.
        process: The version of the running process.
        runtime: The version of the directory to which the link `bin` points.
        etcd: The version of etcd itself, such as `3.6.14`.
        api_server: The version that the running API server reports.
        previous: The version that ran when the binary was last replaced, if it ever was.
        has_new_binary: Whether the binary was replaced after RKE2 last finished starting.
        replaces_pods: Whether the next start replaces the static pods, as a restart does.
        is_preparing: Whether a start has opened the supervisor's port, but serves nothing yet.
        start_count: How often RKE2 was started, which gives each process another PID.
        api_started_at: When the API server started, or None if it has run from the beginning.
    """

    binary: str = ""
    process: str = ""
    runtime: str = ""
    etcd: str = ""
    api_server: str = ""
    previous: str | None = None
    has_new_binary: bool = False
    replaces_pods: bool = False
    is_preparing: bool = False
    start_count: int = 0
    api_started_at: datetime | None = None


def parse_version(version: str) -> tuple[int, ...]:
    """Return the major, minor and patch numbers of an RKE2 version, and the N of `rke2rN`."""
    numbers = re.findall(r"\d+", re.sub(r"-rc\d+|rke2", "", version))
    return (*map(int, numbers), 0, 0, 0, 0)[:4]


def get_bundled_etcd_version(version: str) -> str:
    """Return the version of etcd that comes with a version of RKE2."""
    return "3.6.14" if parse_version(version)[:3] >= _FIRST_RELEASE_WITH_ETCD_3_6 else "3.5.26"


def get_static_pod_image(name: str, version: str, etcd_version: str) -> str:
    """Return the image of a static pod. Each release of RKE2 has a build date of its own."""
    _, minor, patch, revision = (min(number, 99) for number in parse_version(version))
    age = timedelta(days=120 * (minor - 36) + 30 * (patch - 3) + revision - 1)
    build = f"build{date(2026, 7, 16) + age:%Y%m%d}"
    images = {
        "etcd": f"hardened-etcd:v{etcd_version}-k3s1-{build}",
        "cloud-controller-manager": f"rke2-cloud-provider:v1.{minor}.0-rc1",
    }
    tag = f"{version.replace('+', '-')}-{build}"
    return RANCHER_REGISTRY + images.get(name, f"hardened-kubernetes:{tag}")
