"""The directory with Cilium's files that `$RKE2_LAB_CILIUM` names."""

import os
from pathlib import Path
from typing import Final

from machines import tarballs
from machines.errors import LabError

VARIABLE: Final = "RKE2_LAB_CILIUM"
AGENT_FILES: Final = (
    *(f"usr/bin/cilium-{name}" for name in ("agent", "dbg", "health", "health-responder")),
    *("usr/bin/cilium-mount", "usr/bin/cilium-sysctlfix", "opt/cni/bin/cilium-cni"),
    *("init-container.sh", "install-plugin.sh", "cni-uninstall.sh"),
)
BPF_SOURCES: Final = "var/lib/cilium/bpf"
OPERATOR: Final = "usr/bin/cilium-operator-generic"
RELAY: Final = "usr/bin/hubble-relay"
CHART: Final = "chart"
_SINGLE_FILES: Final = (*AGENT_FILES, OPERATOR, RELAY, "cilium", "hubble")


def get_cilium_dir() -> Path | None:
    """Return the directory with Cilium's files, or None if the lab runs no Cilium.

    Raises:
        LabError: The directory lacks a file, or the lab has no real RKE2.
    """
    if not (name := os.environ.get(VARIABLE)):
        return None
    if not tarballs.is_real_rke2():
        raise LabError(f"${VARIABLE} needs a real RKE2: set ${tarballs.RELEASE_VARIABLE} too")
    directory = Path(name).expanduser().resolve()
    required = (*_SINGLE_FILES, f"{BPF_SOURCES}/bpf_lxc.c", f"{CHART}/Chart.yaml")
    if missing := [path for path in required if not (directory / path).is_file()]:
        raise LabError(
            f"{directory} lacks {', '.join(missing)}; lay out ${VARIABLE} as "
            "docs/development/machines-lab.md describes"
        )
    return directory


def list_file_versions() -> list[tuple[Path, int, int]]:
    """Return the path, size and modification time of each file that the lab uses."""
    if (directory := get_cilium_dir()) is None:
        return []
    paths = [directory / name for name in _SINGLE_FILES]
    paths += (path for tree in (BPF_SOURCES, CHART) for path in (directory / tree).rglob("*"))
    return [(path, path.stat().st_size, path.stat().st_mtime_ns) for path in sorted(paths)]
