"""Choices that the runbook leaves to the team that follows it. No gate may fail for them."""

import json
import re
from dataclasses import replace
from string import Template
from typing import Any

from rke2_acceptance.common.workstation.yaml_loader import YAML_ERRORS, load_yaml
from rke2_acceptance.lab.api.objects import apply_merge_patch, get_object_key
from rke2_acceptance.lab.components.argocd import gitops
from rke2_acceptance.lab.components.ceph import tofu
from rke2_acceptance.lab.components.preconditions.bastion import provision_checkout
from rke2_acceptance.lab.faults.hosts import file_on_host
from rke2_acceptance.lab.faults.registry import FaultError, fault
from rke2_acceptance.lab.model.provision import RKE2_CONFIG_PATH, get_vrrp_priority
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.replies import CannedReply

_WORKLOAD_KINDS = ("DaemonSet", "Deployment", "ReplicaSet", "Pod", "CiliumEndpoint", "Service")
_GUEST_AGENT_ATTRIBUTES = {
    "ipv6_addresses": [["::1"], ["fe80::be24:11ff:fe00:200"]],
    "mac_addresses": ["00:00:00:00:00:00", "BC:24:11:00:02:00"],
    "network_interface_names": ["lo", "eth0"],
}


def _parse_yaml(text: str, expected_type: type, requirement: str) -> Any:
    """Parse a fault's parameter, or raise `FaultError` unless it has the expected type."""
    try:
        document = load_yaml(text)
    except YAML_ERRORS:
        raise FaultError(f"{requirement}, but is not YAML") from None
    if not isinstance(document, expected_type):
        raise FaultError(requirement)
    return document


@fault("reviewed-file", "the infrastructure repository has this file; list it before other faults")
def replace_reviewed_file(world: World, path: str, text: str) -> None:
    """Replace the latest version of a file, and rebuild everything that names a commit."""
    if not re.fullmatch(r"\w[\w.-]*(/\w[\w.-]*)*", path, re.ASCII):
        raise FaultError(f"`path` must be a relative path inside the repository, not `{path}`")
    reviewed_files = (*world.layout.reviewed_files, (path, text))
    world.layout = replace(world.layout, reviewed_files=reviewed_files)
    if world.operations.repositories:
        provision_checkout(world)
        gitops.set_up_argocd(world)


@fault(
    "file-on-servers",
    "every server has this file, with its own $vrrp_state, $vrrp_priority and $vrrp_peers",
)
def add_file_to_servers(world: World, path: str, text: str, mode: str = "0644") -> None:
    """Render the text for each server, as an Ansible template would."""
    servers = world.layout.control_planes
    for server in servers:
        content = Template(text).safe_substitute(
            vrrp_state="MASTER" if server is servers[0] else "BACKUP",
            vrrp_priority=get_vrrp_priority(world.layout, server),
            vrrp_peers="\n".join(peer.address for peer in servers if peer is not server),
        )
        file_on_host(world, server.name, path, content, mode)


@fault("config-short-token", "every config.yaml has the token in quotes and without the CA's hash")
def shorten_token(world: World) -> None:
    """Replace the token's full format with the secret that the workstation has."""
    for host in world.hosts.values():
        if host.files.exists(RKE2_CONFIG_PATH):
            config = re.sub(rb"K10\w+::server:(\S+)", rb'"\1"', host.files.read(RKE2_CONFIG_PATH))
            host.files.update_entry(RKE2_CONFIG_PATH, content=config)


@fault("config-on-servers", "every server was started with these settings in config.yaml.d")
def add_server_settings(world: World, text: str) -> None:
    """Add a drop-in file, and add its settings to the arguments that each Node reports."""
    settings = _parse_yaml(text, dict, "`text` must contain a mapping of RKE2's settings")
    arguments = []
    for key, setting in settings.items():
        for value in setting if isinstance(setting, list) else [setting]:
            arguments += [f"--{key}", json.dumps(value) if isinstance(value, bool) else str(value)]
    for host in world.control_planes:
        if node := world.objects.get("Node", "", host.name):
            host.files.add_file(f"{RKE2_CONFIG_PATH}.d/20-site.yaml", text.encode(), 0o600)
            annotations = node["metadata"]["annotations"]
            reported = json.loads(annotations["rke2.io/node-args"])
            annotations["rke2.io/node-args"] = json.dumps(reported + arguments)
            world.objects.put(node)


@fault("workload-absent", "the workload with this name in kube-system was never installed")
def remove_workload(world: World, name: str) -> None:
    """Delete a workload together with the objects that are named after it."""
    for kind in _WORKLOAD_KINDS:
        for item in world.objects.select(kind, "kube-system"):
            if item["metadata"]["name"].startswith(name):
                world.objects.delete(*get_object_key(item))


@fault("gateway-ruleset", "once it routes to Ceph, the gateway lists these nftables objects")
def replace_gateway_ruleset(world: World, objects: str) -> None:
    """Replace the output of `nft -j list ruleset`. The rules do not affect simulated packets."""
    entries = _parse_yaml(objects, list, "`objects` must contain a list of nftables objects")
    if world.layout.gateway and world.ceph_lan.has_interface:
        ruleset = {"nftables": [{"metainfo": {"json_schema_version": 1}}, *entries]}
        output = json.dumps(ruleset, default=str).encode()
        command = re.compile("nft -j list ruleset")
        world.replies.append(CannedReply(command, host=world.layout.gateway.name, stdout=output))


@fault("tofu-plan-guest-agent", "the saved plan has the attributes that QEMU's guest agent reports")
def add_guest_agent_attributes(world: World) -> None:
    """Make the gateway's interfaces unknown until the apply, and let another VM's drift."""
    path = tofu.get_plan_path(world)
    if not world.bastion.files.exists(path):
        return
    content = world.bastion.files.read(path)
    plan_json = tofu.extract_plan_json(content)
    if plan_json is None:
        raise FaultError(f"{path} is not a saved plan")
    plan = json.loads(plan_json)
    gateway, other_vm, *_ = plan["resource_changes"]
    gateway["change"]["before"] |= _GUEST_AGENT_ATTRIBUTES
    gateway["change"]["after_unknown"] |= dict.fromkeys(_GUEST_AGENT_ATTRIBUTES, True)
    drift = {
        "actions": ["update"],
        "before": {"network_interface_names": ["lo", "eth0"]},
        "after": {"network_interface_names": ["lo", "eth0", "docker0"]},
    }
    plan["resource_drift"].append(apply_merge_patch(other_vm, {"change": drift}))
    content = content.replace(plan_json, json.dumps(plan).encode())
    world.bastion.files.update_entry(path, content=content)
