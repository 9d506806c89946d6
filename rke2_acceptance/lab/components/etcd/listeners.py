"""The addresses at which a server's etcd listens, which follow from RKE2's settings."""

import re
from contextlib import suppress
from typing import Final

from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

_CONFIG_PATH: Final = "/etc/rancher/rke2/config.yaml"
_IPV6_FIRST: Final = re.compile(r"service-cidr\W+[0-9a-f]+:")
_METRICS_URL: Final = re.compile(r"listen-metrics-urls=http://\[?([0-9a-f.:]+)\]?:(\d+)")


def get_loopback(world: World, host: Host) -> str:
    """Return the one loopback address at which the host's etcd listens."""
    return "::1" if _IPV6_FIRST.search(read_settings(world, host)) else "127.0.0.1"


def serves_metrics_at(world: World, host: Host, address: str, port: int) -> bool:
    """Return whether this address and port on the host are those of etcd's metrics."""
    if url := _METRICS_URL.search(read_settings(world, host)):
        return port == int(url[2]) and url[1] in (address, "0.0.0.0", "::")  # noqa: S104
    return port == 2381 and address == get_loopback(world, host)


def read_settings(world: World, host: Host) -> str:
    """Return the arguments on the host's Node and its configuration files as one text."""
    node = world.objects.peek("Node", "", host.name) or {}
    texts = [node.get("metadata", {}).get("annotations", {}).get("rke2.io/node-args", "")]
    drop_ins = host.files.list_directory(f"{_CONFIG_PATH}.d")
    for path in (_CONFIG_PATH, *(f"{_CONFIG_PATH}.d/{name}" for name in drop_ins)):
        with suppress(FileError):
            texts.append(host.files.read(path).decode(errors="replace"))
    return "\n".join(texts)
