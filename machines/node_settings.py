"""RKE2's own settings that adapt a real release to the lab's machines."""

import json
from typing import Any, Final

import yaml

from machines import topology
from machines.guest.paths import AGENT, CONFIG
from machines.guest.real import registry, settings
lazy from machines.container import Container

_KUBELET_CONFIG: Final = "/etc/machines-lab/kubelet.conf"


def write_node_settings(node: Container) -> None:
    """Write the lab's settings beside the node's config.yaml."""
    node.write_file(_KUBELET_CONFIG, json.dumps(settings.KUBELET_SETTINGS))
    values: dict[str, Any] = {
        # Otherwise containerd would fall back to a public registry, and pods to a public resolver.
        "disable-default-registry-endpoint": True,
        "resolv-conf": "/etc/resolv.conf",
        "kubelet-arg+": [f"config={_KUBELET_CONFIG}", settings.HOUSEKEEPING_ARGUMENT],
    }
    if node.machine.kind is topology.MachineRole.CONTROL_PLANE:
        # The cloud controller is a program of Rancher's, which the lab does not have.
        values["disable-cloud-controller"] = True
    node.write_file(f"{CONFIG}.d/50-machines-lab.yaml", yaml.safe_dump(values), mode=0o600)
    endpoint = f"http://{topology.BASTION.address}:{registry.PORT}"
    mirrors = {name: {"endpoint": [endpoint]} for name in settings.MIRRORED_REGISTRIES}
    node.write_file(str(CONFIG.with_name("registries.yaml")), yaml.safe_dump({"mirrors": mirrors}))
    node.write_file(f"{AGENT}/etc/containerd/config.toml.tmpl", settings.CONTAINERD_CONFIG)
