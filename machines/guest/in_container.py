"""Runs an exec on this machine for a pod that exists only as an API object.

The machine's own programs replace those of the image, and the pod's resolver uses CoreDNS.
"""

from __future__ import annotations

import json
import os
import sys
from typing import TYPE_CHECKING, Final, NoReturn
from urllib.parse import urlsplit

from .api import ApiClient
from .paths import AGENT, CLUSTER_DNS, KUBELET_KUBECONFIG, RUN

if TYPE_CHECKING:
    from collections.abc import Sequence

# The command prefix for an image whose name contains the key.
_COMMAND_PREFIX_BY_IMAGE: Final[dict[str, tuple[str, ...]]] = {
    "busybox": ("busybox",),
    "dnsutils": (),
}
_NOT_FOUND_EXIT_CODE: Final = 127
_MOUNT_RESOLV_CONF_SCRIPT: Final = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'


def exec_in_container(arguments: Sequence[str]) -> NoReturn:
    """Replace this process with the command in `NAMESPACE POD CONTAINER COMMAND...`.

    The exit status is 127 if the image would not contain the command.

    Raises:
        ApiError, OSError, http.client.HTTPException: The pod's image could not be looked up.
    """
    namespace, pod, container, *argv = arguments
    image = _get_container_image(namespace, pod, container)
    image_prefix = next(
        (candidate for part, candidate in _COMMAND_PREFIX_BY_IMAGE.items() if part in image),
        None,
    )
    if image_prefix is None:
        sys.stderr.write(f'exec: "{argv[0]}": executable file not found in $PATH\n')
        raise SystemExit(_NOT_FOUND_EXIT_CODE)
    prefix = [
        "unshare",
        "--mount",
        "sh",
        "-c",
        _MOUNT_RESOLV_CONF_SCRIPT,
        _write_resolv_conf(namespace),
    ]
    os.execvp("unshare", [*prefix, *image_prefix, *argv])  # noqa: S606 kwok waits for this process


def _get_container_image(namespace: str, pod: str, container: str) -> str:
    """Query the API for a pod, and return the image of the named container."""
    cluster = json.loads(KUBELET_KUBECONFIG.read_text())["clusters"][0]["cluster"]
    host = str(urlsplit(cluster["server"]).hostname)
    api = ApiClient(host, folder=AGENT, client="client-kubelet")
    response = api.request("GET", f"/api/v1/namespaces/{namespace}/pods/{pod}")
    images = {entry["name"]: entry["image"] for entry in response["spec"]["containers"]}
    return str(images[container])


def _write_resolv_conf(namespace: str) -> str:
    """Write a `resolv.conf` for pods in the namespace, and return its path."""
    directory = RUN / "resolvers"
    directory.mkdir(exist_ok=True)
    path = directory / namespace
    suffixes = f"{namespace}.svc.cluster.local svc.cluster.local cluster.local"
    path.write_text(
        f"search {suffixes}\nnameserver {CLUSTER_DNS.read_text().strip()}\noptions ndots:5\n"
    )
    return str(path)
