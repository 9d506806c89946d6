"""Runs a container's program in its unit and logs its output where containerd would."""

from __future__ import annotations

import os
import subprocess
from typing import TYPE_CHECKING, NoReturn

from . import containers, podlog

if TYPE_CHECKING:
    from collections.abc import Sequence


def exec_container(arguments: Sequence[str]) -> NoReturn:
    """Replace this process with the program of the component named in `arguments`.

    Raises:
        KeyError: The component has no manifest.
        OSError: The program does not exist.
    """
    static = containers.read_static_manifests()
    manifest = (static | containers.read_scheduled_manifests())[arguments[0]]
    if arguments[0] in static:
        containers.record_static_pod_start(arguments[0], manifest)
    podlog.redirect_output_to_log(manifest)
    if arguments[0] == "kube-proxy":
        _delete_kube_proxy_rules()
    argv = manifest["spec"]["containers"][0]["command"]
    os.execv(argv[0], argv)  # noqa: S606 the program must be the unit's main process


def _delete_kube_proxy_rules() -> None:
    """Delete the rules of an earlier kube-proxy, which loses Services under nft 1.0.6 otherwise."""
    for family in ("ip", "ip6"):
        argv = ["nft", "delete", "table", family, "kube-proxy"]
        subprocess.run(argv, capture_output=True, check=False)
