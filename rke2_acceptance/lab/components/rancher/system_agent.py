"""What Rancher's system agent puts on a node that Rancher has provisioned."""

import json
from collections.abc import Mapping
from datetime import timedelta
from uuid import NAMESPACE_DNS, uuid5

from rke2_acceptance.lab.components.nodes import passwd
from rke2_acceptance.lab.model.host import Host, SystemdUnit
from rke2_acceptance.lab.model.layout import Machine, MachineRole
from rke2_acceptance.lab.model.world import World

UNIT = "rancher-system-agent.service"
CONFIG_PATH = "/etc/rancher/rke2/config.yaml.d/50-rancher.yaml"
_REGISTRIES_PATH = "/etc/rancher/rke2/registries.yaml"
_PROBE_PORTS = {"kube-controller-manager": 10257, "kube-scheduler": 10259}


def build_labels(machine: Machine) -> dict[str, str]:
    """Return the labels that Rancher gives the machine's Node."""
    uid = uuid5(NAMESPACE_DNS, machine.name)
    return {"cattle.io/os": "linux", "rke.cattle.io/machine": str(uid)}


def add_settings(settings: dict[str, str | bool | list[str]], machine: Machine) -> None:
    """Add the settings that Rancher generates for every cluster."""
    labels = settings.setdefault("node-label", [])
    assert isinstance(labels, list)
    labels.extend(f"{key}={value}" for key, value in build_labels(machine).items())
    settings["private-registry"] = _REGISTRIES_PATH
    if not machine.runs_api_server:
        return
    for component, port in _PROBE_PORTS.items():
        directory = f"{machine.paths.data_dir}/server/tls/{component}"
        settings[f"{component}-arg"] = [f"cert-dir={directory}", f"secure-port={port}"]
        settings[f"{component}-extra-mount"] = [f"{directory}:{directory}"]


def install(world: World, host: Host, settings: Mapping[str, object], server_token: str) -> None:
    """Start the agent, and write its files. They are JSON, and agents have a token of their own."""
    prefix, _, password = server_token.partition("::server:")
    agent_password = passwd.get_stored_agent_password(world)
    tokens = {"token": agent_password}
    if host.machine.role is MachineRole.CONTROL_PLANE:
        tokens = {"token": password, "agent-token": agent_password}
        stored = f"{prefix}::node:{agent_password}\n"
        host.files.add_file(f"{host.data_dir}/server/agent-token", stored.encode(), 0o600)
    config = json.dumps({**settings, **tokens}, indent=2, sort_keys=True)
    host.files.add_file(CONFIG_PATH, config.encode(), 0o600)
    host.files.add_file(_REGISTRIES_PATH, b'{"configs":{},"mirrors":null}', 0o600)
    started = world.seed.created_at - timedelta(hours=1)
    host.units[UNIT] = SystemdUnit(UNIT, "Rancher System Agent").as_running(started, 1204)
