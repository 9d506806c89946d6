"""A simulation of how a starting RKE2 reads its configuration and publishes it on its Node."""

import json
from contextlib import suppress
from typing import Any

import yaml

from rke2_acceptance.lab.components.rolls.registry import restart_hook
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import MachineRole
from rke2_acceptance.lab.model.world import World

CONFIG_PATH = "/etc/rancher/rke2/config.yaml"
_SECRET_KEYS = frozenset(
    {"token", "agent-token", "datastore-endpoint", "etcd-s3-access-key", "etcd-s3-secret-key"}
)


def read_settings(host: Host) -> dict[str, list[Any]]:
    """Return the values of each key in config.yaml and its drop-ins, skipping damaged files."""
    names = sorted(host.files.list_directory(f"{CONFIG_PATH}.d"))
    drop_ins = [f"{CONFIG_PATH}.d/{name}" for name in names if name.endswith((".yaml", ".yml"))]
    settings: dict[str, list[Any]] = {}
    for path in (CONFIG_PATH, *drop_ins):
        with suppress(FileError, yaml.YAMLError, AttributeError):
            for key, value in yaml.safe_load(host.files.read(path)).items():
                name = key.removesuffix("+")
                earlier = settings.get(name, []) if key.endswith("+") else []
                settings[name] = earlier + (value if isinstance(value, list) else [value])
    return settings


@restart_hook
def publish_arguments(world: World, host: Host) -> None:
    """Write the node's settings to the annotation `rke2.io/node-args`, with secrets masked."""
    arguments = ["server" if host.machine.role is MachineRole.CONTROL_PLANE else "agent"]
    for key, values in read_settings(host).items():
        for value in values:
            text = json.dumps(value) if isinstance(value, bool) else str(value)
            text = "" if value is None else text
            arguments += [f"--{key}", "********" if key in _SECRET_KEYS else text]
    annotations = {"rke2.io/node-args": json.dumps(arguments, separators=(",", ":"))}
    if (store := world.get_host_store(host)).peek("Node", "", host.name):
        store.merge("Node", "", host.name, {"metadata": {"annotations": annotations}})
